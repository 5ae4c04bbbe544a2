package primitives

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// hiddenPolicy is a client of a server whose INFO has evicted_keys, but no policy.
type hiddenPolicy struct {
	scene
	client *holdfast.Client
	node   atomic.Pointer[evictingNode]
	calls  int
}

type evictingNode struct {
	runID   string
	evicted int
}

func (s scene) hidePolicy(opts ...holdfast.Option) *hiddenPolicy {
	proxy, client := s.ConnectVia(opts...)
	h := &hiddenPolicy{scene: s, client: client}
	for section, text := range map[string]func() string{
		"server": func() string { return "run_id:" + h.node.Load().runID },
		"memory": func() string { return "used_memory:1" },
		"stats":  func() string { return fmt.Sprint("evicted_keys:", h.node.Load().evicted) },
	} {
		reply := func(string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text()), text()) }
		proxy.Add(faultproxy.Rule{Match: faultproxy.Subcommand("info", section), Do: faultproxy.Rewrite(reply)})
	}
	return h
}

// callAfter waits, and then starts new work on a server with the given INFO.
func (h *hiddenPolicy) callAfter(d time.Duration, runID string, evicted int) error {
	time.Sleep(d)
	h.node.Store(&evictingNode{runID, evicted})
	h.calls++
	_, err := h.client.Idempotent(h.Ctx, fmt.Sprint("order:", h.calls), time.Hour, func(context.Context) ([]byte, error) { return nil, nil })
	return err
}

func TestRisingEvictionsWithoutAPolicyRefuseWorkForTenMinutes(t *testing.T) {
	play(t, func(s scene) {
		h := s.hidePolicy()
		require.NoError(s, h.callAfter(0, "a", 7), "the evictions may be old")
		require.ErrorIs(s, h.callAfter(time.Second, "a", 8), holdfast.ErrEvicts)
		require.ErrorIs(s, h.callAfter(5*time.Minute, "a", 9), holdfast.ErrEvicts)
		require.ErrorIs(s, h.callAfter(time.Minute, "b", 0), holdfast.ErrEvicts, "a restart brings no result back")
		require.ErrorIs(s, h.callAfter(9*time.Minute-time.Second, "b", 0), holdfast.ErrEvicts)
		require.NoError(s, h.callAfter(time.Second, "b", 0))
		require.ErrorIs(s, h.callAfter(time.Hour, "b", 1), holdfast.ErrEvicts, "the rise may be recent")
	})
}

func TestOnlyARiseOfOneRunIDRefusesWork(t *testing.T) {
	type readings struct{ accepted, refused []evictingNode }
	playEach(t, 1, map[string]readings{
		"failover":          {[]evictingNode{{"a", 0}, {"b", 900}, {"b", 900}}, []evictingNode{{"b", 901}}},
		"alternating nodes": {[]evictingNode{{"a", 5}, {"b", 900}, {"a", 5}, {"b", 900}}, []evictingNode{{"a", 6}, {"b", 900}}},
		"reset statistics":  {[]evictingNode{{"a", 900}, {"a", 0}}, []evictingNode{{"a", 1}}},
		"one ID, two nodes": {[]evictingNode{{"a", 900}, {"a", 5}, {"a", 900}, {"a", 5}}, []evictingNode{{"a", 901}}},
		"no run ID":         {[]evictingNode{{"", 5}, {"", 900}}, nil},
		"run ID 0":          {[]evictingNode{{"0", 5}, {"0", 900}}, nil},
	}, func(s scene, c readings) {
		h := s.hidePolicy()
		for _, node := range c.accepted {
			require.NoError(s, h.callAfter(time.Minute, node.runID, node.evicted), node)
		}
		for _, node := range c.refused {
			require.ErrorIs(s, h.callAfter(time.Minute, node.runID, node.evicted), holdfast.ErrEvicts, node)
		}
	})
}

func TestWithoutEvictionCheckIgnoresRisingEvictions(t *testing.T) {
	play(t, func(s scene) {
		h := s.hidePolicy(holdfast.WithoutEvictionCheck())
		require.NoError(s, h.callAfter(0, "a", 7))
		require.NoError(s, h.callAfter(time.Minute, "a", 8))
	})
}
