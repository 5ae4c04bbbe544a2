package primitives

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// The defaults of a client.
const (
	lease          = 30 * time.Second
	renewal        = lease / 3
	margin         = lease / 100
	poll           = 5 * time.Second
	commandTimeout = 3 * time.Second
)

// settle is enough for a waiter to queue and subscribe. No poll, heartbeat or check of a quorum is due soon after it.
const settle = 230 * time.Millisecond

//go:noinline
func TestMain(m *testing.M) { bubble.Main(m) }

// scene is a test in a bubble.
type scene struct {
	*bubble.Scene
	*sightings
}

// play runs f as a parallel test, in a bubble with one server.
func play(t *testing.T, f func(s scene)) {
	t.Helper()
	playOn(t, 1, f)
}

// playOn is play with several servers.
func playOn(t *testing.T, servers int, f func(s scene)) {
	t.Helper()
	t.Parallel()
	playSeriallyOn(t, servers, f)
}

// playAs is play in a subtest.
func playAs(t *testing.T, subtest string, f func(s scene)) {
	t.Helper()
	t.Run(subtest, func(t *testing.T) { play(t, f) })
}

// playEach plays f for each case, in a subtest with the given number of servers.
func playEach[K comparable, C any](t *testing.T, servers int, cases map[K]C, f func(s scene, c C)) {
	t.Helper()
	t.Parallel()
	for name, c := range cases {
		t.Run(fmt.Sprint(name), func(t *testing.T) { playOn(t, servers, func(s scene) { f(s, c) }) })
	}
}

// playSerially is play without t.Parallel, for a test that has several bubbles or looks at the whole process.
func playSerially(t *testing.T, f func(s scene)) {
	t.Helper()
	playSeriallyOn(t, 1, f)
}

func playSeriallyOn(t *testing.T, servers int, f func(s scene)) {
	t.Helper()
	bubble.PlayOn(t, servers, func(s *bubble.Scene) { f(scene{s, new(sightings)}) })
}

// must returns a hold, or fails the test.
func (s scene) must(h *holdfast.Hold, err error) *holdfast.Hold {
	s.Helper()
	require.NoError(s, err)
	return h
}

// must returns the value of a call that can't fail unless the code is wrong.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// unlock releases holds, or fails the test.
func (s scene) unlock(holds ...*holdfast.Hold) {
	s.Helper()
	for _, h := range holds {
		require.NoError(s, h.Unlock(s.Ctx))
	}
}

// anyScript matches every script.
var anyScript = faultproxy.Cmd("evalsha", "eval")

// sending matches the commands that send one of the library's scripts.
func (s scene) sending(file string) faultproxy.Match { return scripttest.Sends(s, file) }

// opaque hides a lock's type, as a user's wrapper does, so a multi lock can only call its methods.
type opaque struct{ holdfast.Locker }

func nothing(context.Context) error { return nil }

// sized returns the size of a scenario, which is smaller with the race detector.
func sized[T any](full, withRace T) T {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return withRace
	}
	return full
}

// releaseErrors returns an option for a client, and a function that joins the errors of its Released events so far.
func releaseErrors() (holdfast.Option, func() error) {
	var mu sync.Mutex
	var all error
	observe := func(e holdfast.Event) {
		if released, ok := e.(holdfast.Released); ok {
			mu.Lock()
			defer mu.Unlock()
			all = errors.Join(all, released.Err)
		}
	}
	return holdfast.WithInstrumentation(holdfast.Instrumentation{Observe: observe}), func() error {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return all
	}
}
