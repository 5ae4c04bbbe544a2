package result

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/object"
)

// Watches tells the callers of one client that wait for a lock when its result is stored. Otherwise each of them would
// have to get the lock in turn, only to read the result. The zero value is ready to use.
type Watches struct {
	mu    sync.Mutex
	byKey map[string]*Watch
}

// Watch is shared by the callers that wait for one result.
type Watch struct {
	callers int             // guarded by Watches.mu
	ended   context.Context // canceled when the result is known or the last caller has left
	end     context.CancelFunc
	value   []byte // set before ended is canceled
}

// Join adds a caller to the watch of a lock, whose releases are published on channel. The caller must call leave.
func (ws *Watches) Join(lock *object.Object, channel string) (w *Watch, leave func()) {
	key := lock.RedisKey()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w = ws.byKey[key]; w == nil {
		w = &Watch{}
		w.ended, w.end = context.WithCancel(context.Background())
		if ws.byKey == nil {
			ws.byKey = make(map[string]*Watch)
		}
		ws.byKey[key] = w
		lock.Svc.Tasks.Go(func() { ws.poll(w.ended, lock, channel) }) // after Close, no caller waits
	}
	w.callers++
	return w, func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		w.callers--
		if w.callers == 0 && ws.byKey[key] == w {
			delete(ws.byKey, key)
			w.end()
		}
	}
}

// Announce passes a stored result to the callers that wait for it.
func (ws *Watches) Announce(lock *object.Object, value []byte) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.byKey[lock.RedisKey()]; w != nil {
		delete(ws.byKey, lock.RedisKey())
		w.value = bytes.Clone(value)
		w.end()
	}
}

// minPollDelay is added to the time after which a watch subscribes.
const minPollDelay = 5 * time.Millisecond

// poll loads the result after each release of the lock, until it finds one or ctx is canceled.
func (ws *Watches) poll(ctx context.Context, lock *object.Object, channel string) {
	waits := lock.Svc.Waits
	// A caller that finds the lock free has left by then, and has cost no command.
	if !task.Sleep(2*lock.Svc.Runner.RoundTrip()+minPollDelay, ctx.Done()) {
		return
	}
	watcher := waits.Watch(channel)
	defer watcher.Close()
	var last error
	for {
		select {
		case <-watcher.Next(last):
		case <-time.After(waits.Poll):
		case <-ctx.Done():
			return
		case <-waits.Drain.Closed:
			return
		}
		// A failure only delays the callers: they still wait for the lock, and get the errors of their own commands.
		value, found, err := Load(ctx, lock, "")
		if err == nil && found {
			ws.Announce(lock, value)
			return
		}
		last = err
	}
}

// AfterStored calls f on its own goroutine when the result is known. If stop returns false, Value returns the result.
// The caller must call stop before it leaves.
func (w *Watch) AfterStored(f func()) (stop func() bool) { return context.AfterFunc(w.ended, f) }

// Value returns a copy of the result.
func (w *Watch) Value() []byte { return bytes.Clone(w.value) }
