package primitives

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

const outcomeIsUnknown = "the outcome of an idempotent request is unknown"

// pay sends a request with the key "1" through the middleware of c to a handler. 423 is Retryable.
func (s scene) pay(ctx context.Context, c *holdfast.Client, handler http.HandlerFunc) int {
	once := must(holdfasthttp.Idempotency(c, holdfasthttp.IdempotencyConfig{
		Caller: anyCaller, Log: s.logger(), Retryable: func(status int) bool { return status == http.StatusLocked },
	}))
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/payments", nil), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", "1")
	once(handler).ServeHTTP(w, r)
	return w.Code
}

func replyWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

// retry returns the status of a retry on another server. 202 means that its handler has run.
func (s scene) retry() int { return s.pay(s.Ctx, s.Connect(), replyWith(http.StatusAccepted)) }

func TestInterruptedHandlerDoesNotRunAgain(t *testing.T) {
	playEach(t, 1, map[string]func(scene, *holdfast.Client){
		"a deadline":  func(scene, *holdfast.Client) {},
		"a lost lock": func(s scene, c *holdfast.Client) { s.disconnect(c) },
		"Shutdown":    func(s scene, c *holdfast.Client) { go func() { assert.NoError(s, c.Shutdown(s.Ctx)) }() },
	}, func(s scene, interrupt func(scene, *holdfast.Client)) {
		c := s.client("app")
		require.Equal(s, http.StatusInternalServerError, s.pay(s.timeout(2*lease), c, func(_ http.ResponseWriter, r *http.Request) {
			assert.Equal(s, http.StatusConflict, s.retry())
			interrupt(s, c)
			<-r.Context().Done()
		}))
		require.Len(s, s.logged(outcomeIsUnknown), 1)
		time.Sleep(lease)
		require.Equal(s, http.StatusInternalServerError, s.retry())
		time.Sleep(24 * time.Hour)
		require.Equal(s, http.StatusAccepted, s.pay(context.Background(), s.Connect(), replyWith(http.StatusAccepted)))
	})
}

func TestMarkerIsReplacedAfterALongOutage(t *testing.T) {
	playEach(t, 1, map[string][2]int{"stored": {201, 201}, "Retryable": {423, 202}}, func(s scene, status [2]int) {
		c := s.client("app")
		require.Equal(s, status[0], s.pay(s.Ctx, c, func(w http.ResponseWriter, _ *http.Request) {
			s.disconnect(c)
			w.WriteHeader(status[0])
		}))
		time.Sleep(10 * lease)
		s.Link(c).Refuse(false)
		time.Sleep(lease / 2)
		require.Equal(s, status[1], s.retry())
		require.Empty(s, s.logged(outcomeIsUnknown))
	})
}

func TestMarkerThatStaysAtCloseIsLogged(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		s.pay(s.Ctx, c, func(w http.ResponseWriter, _ *http.Request) {
			s.disconnect(c)
			w.WriteHeader(http.StatusCreated)
		})
		time.Sleep(2 * lease)
		require.NoError(s, c.Close())
		require.Len(s, s.logged(outcomeIsUnknown), 1)
	})
}

func TestHandlerDoesNotRunIfItsMarkerIsUnconfirmed(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.via()
		s.pay(s.Ctx, c, replyWith(http.StatusLocked)) // loads the scripts
		proxy.Add(faultproxy.Rule{Match: s.sending("mark.lua"), Do: faultproxy.DropReply})
		require.Equal(s, http.StatusServiceUnavailable, s.pay(s.Ctx, c, replyWith(http.StatusCreated)))
		require.Equal(s, http.StatusConflict, s.retry())
		time.Sleep(time.Second)
		require.Equal(s, http.StatusAccepted, s.retry())
	})
}

func TestMarkerIsRemovedIfAnOuterLockEndsDuringItsWrite(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.via()
		s.pay(s.Ctx, c, replyWith(http.StatusLocked))
		proxy.Add(faultproxy.Rule{Match: s.sending("mark.lua"), Do: faultproxy.DropReply})
		outer := s.lock(c.Lock("outer"), holdfast.AtMost(time.Second))
		require.Equal(s, http.StatusServiceUnavailable, s.pay(outer.Context(), c, replyWith(http.StatusCreated)))
		time.Sleep(time.Second)
		require.Equal(s, http.StatusAccepted, s.retry())
	})
}

func TestLateCopyOfAMarkerDoesNotBlockItsKey(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.via()
		s.pay(s.Ctx, c, replyWith(http.StatusLocked))
		late, release := make(chan struct{}), make(chan struct{})
		proxy.Add(faultproxy.Rule{Match: s.sending("mark.lua"), Times: 1, Do: faultproxy.HoldRequest(late)})
		releasing := proxy.Add(faultproxy.Rule{Match: s.sending("release.lua"), Times: 1, Do: faultproxy.HoldRequest(release)})
		require.Equal(s, http.StatusLocked, s.pay(s.Ctx, c, replyWith(http.StatusLocked)))
		<-releasing.Done()
		s.deliver(late)
		require.Len(s, s.keys(":result"), 1, "the marker is back")
		s.deliver(release)
		time.Sleep(bubble.Moment)
		require.Equal(s, http.StatusAccepted, s.retry())
	})
}

// An outerHold acquires something for a request, for at most one minute.
type outerHold func(ctx context.Context, s scene, c *holdfast.Client, fn func(context.Context) error) error

func TestHandlerIsCanceledWhenAnOuterHoldEnds(t *testing.T) {
	const limit = time.Minute
	cases := make(map[string]func(scene))
	for kind, acquire := range map[string]outerHold{
		"lock": func(ctx context.Context, _ scene, c *holdfast.Client, fn func(context.Context) error) error {
			return c.Lock("a").Do(ctx, fn, holdfast.AtMost(limit))
		},
		"permit": func(ctx context.Context, _ scene, c *holdfast.Client, fn func(context.Context) error) error {
			return c.ExpirableSemaphore("a").WithLimit(1).Do(ctx, fn, holdfast.AtMost(limit))
		},
		"multi": func(ctx context.Context, _ scene, c *holdfast.Client, fn func(context.Context) error) error {
			return c.MultiLock(c.Lock("a"), c.Lock("b")).Do(ctx, fn, holdfast.AtMost(limit))
		},
		"quorum": func(ctx context.Context, s scene, _ *holdfast.Client, fn func(context.Context) error) error {
			return s.quorum().Do(ctx, fn, holdfast.AtMost(limit))
		},
		"the outer of two": func(ctx context.Context, _ scene, c *holdfast.Client, fn func(context.Context) error) error {
			return c.Lock("a").Do(ctx, func(ctx context.Context) error { return c.Lock("b").Do(ctx, fn) }, holdfast.AtMost(limit))
		},
	} {
		for _, hangsUp := range []bool{false, true} {
			cases[fmt.Sprint(kind, ", hang-up ", hangsUp)] = func(s scene) {
				request, hangUp := context.WithCancel(s.Ctx)
				defer hangUp()
				c := s.client("app")
				require.ErrorIs(s, acquire(request, s, c, func(ctx context.Context) error {
					began := time.Now()
					assert.Equal(s, http.StatusInternalServerError, s.pay(ctx, c, func(_ http.ResponseWriter, r *http.Request) {
						if hangsUp {
							hangUp()
						}
						<-r.Context().Done()
						assert.InDelta(s, limit, time.Since(began), float64(bubble.Moment))
					}))
					return nil
				}), holdfast.ErrHeldTooLong)
			}
		}
	}
	playEach(t, 3, cases, func(s scene, run func(scene)) { run(s) })
}

func TestHoldThatWasSeparatedFromTheRequestDoesNotCancelIt(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("app")
		before := s.lock(c.Lock("before"))
		during := s.must(c.Lock("during").Lock(context.WithoutCancel(before.Context())))
		s.unlock(before)
		require.Equal(s, http.StatusCreated, s.pay(context.WithoutCancel(during.Context()), c, func(w http.ResponseWriter, r *http.Request) {
			s.unlock(during)
			time.Sleep(time.Second)
			assert.NoError(s, r.Context().Err())
			w.WriteHeader(http.StatusCreated)
		}))
	})
}
