package primitives

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestWaitingDuplicatesGetTheResultAtOnce(t *testing.T) {
	t.Parallel()
	const trip = 10 * time.Millisecond
	for _, c := range []struct {
		processes, failures int
		work                time.Duration
	}{{1, 0, 0}, {1, 0, time.Second}, {4, 2, 100 * time.Millisecond}, {20, 0, 0}, {20, 0, time.Second}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			playSerially(t, func(s scene) {
				var wg sync.WaitGroup
				var runs, failures atomic.Int64
				var finished atomic.Pointer[time.Time]
				broken := errors.New("broken")
				fn := func(ctx context.Context) ([]byte, error) {
					time.Sleep(c.work)
					if runs.Add(1) <= int64(c.failures) {
						return nil, broken
					}
					finished.Store(new(time.Now()))
					return []byte("done"), ctx.Err()
				}
				for range c.processes {
					client := s.Process(trip)[0]
					for range 200 / c.processes {
						wg.Go(func() {
							result, err := client.Idempotent(s.Ctx, "job", time.Hour, fn, holdfast.Wait(2*time.Second))
							if err != nil {
								failures.Add(1)
							} else if assert.Equal(s, "done", string(result.Value)) {
								clear(result.Value) // each caller has its own copy
							}
						})
					}
				}
				wg.Wait()
				took := time.Since(*finished.Load())
				s.Log("the last caller returned", took, "after the function")
				require.EqualValues(s, c.failures, failures.Load())
				require.EqualValues(s, c.failures+1, runs.Load())
				require.LessOrEqual(s, took, 10*trip)
			})
		})
	}
}

func TestDuplicateTakesOverAfterGoexit(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("a")
		go func() {
			_, _ = c.Idempotent(s.Ctx, "job", time.Hour, func(context.Context) ([]byte, error) {
				time.Sleep(2 * bubble.Moment)
				runtime.Goexit()
				return nil, nil
			}, holdfast.Wait(time.Second))
		}()
		time.Sleep(bubble.Moment)
		result, err := c.Idempotent(s.Ctx, "job", time.Hour, func(context.Context) ([]byte, error) { return []byte("second"), nil }, holdfast.Wait(time.Second))
		require.NoError(s, err)
		require.Equal(s, holdfast.Result{Value: []byte("second")}, result)
		require.Empty(s, c.Holds())
	})
}

func TestResponseOutlivesThatOfAnotherResourceWithItsKey(t *testing.T) {
	play(t, func(s scene) {
		once, err := holdfasthttp.Idempotency(s.client("a"), holdfasthttp.IdempotencyConfig{
			Caller: func(*http.Request) string { return "alice" }, Keep: time.Minute,
		})
		require.NoError(s, err)
		var o orders
		post := func(prefix string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequestWithContext(s.Ctx, http.MethodPost, prefix+"/create", nil), httptest.NewRecorder()
			r.Header.Set("Idempotency-Key", "k")
			http.StripPrefix(prefix, once(&o)).ServeHTTP(w, r)
			return w
		}
		require.Equal(s, "order 1", post("/payments").Body.String())
		time.Sleep(59 * time.Second)
		o.during = func() {
			o.during = nil
			time.Sleep(2 * time.Second) // the payment's response expires
			assert.Equal(s, http.StatusConflict, post("/refunds").Code)
		}
		require.Equal(s, "order 2", post("/refunds").Body.String())
		require.Equal(s, "order 2", post("/refunds").Body.String())
		require.Equal(s, "order 3", post("/payments").Body.String())
		require.Equal(s, "order 2", post("/refunds").Body.String())
	})
}

func TestRunThatLostItsLockDoesNotGetTheResponseOfAnotherResource(t *testing.T) {
	play(t, func(s scene) {
		var o orders
		post := func(prefix string) string {
			once := must(holdfasthttp.Idempotency(s.Connect(), holdfasthttp.IdempotencyConfig{
				Caller: func(*http.Request) string { return "alice" }, Retryable: func(status int) bool { return status >= 500 },
			}))
			r, w := httptest.NewRequestWithContext(s.Ctx, http.MethodPost, prefix+"/create", nil), httptest.NewRecorder()
			r.Header.Set("Idempotency-Key", "k")
			http.StripPrefix(prefix, once(&o)).ServeHTTP(w, r)
			return w.Body.String()
		}
		o.during = func() {
			o.during = nil
			s.Servers[0].DB().FlushDB()
			assert.Equal(s, "order 2", post("/payments"))
		}
		require.Equal(s, "order 1", post("/refunds"))
	})
}

// endLongOutage lets a client reach Redis again once the retries of its result are far apart.
func endLongOutage(s scene, c *holdfast.Client) {
	time.Sleep(50 * time.Minute)
	s.Link(c).Refuse(false)
	time.Sleep(2 * time.Second) // go-redis dials again
}

func TestShutdownStoresAResponseAfterALongOutage(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		o := orders{during: func() { cutOff(s, process{c}) }}
		require.Equal(s, "order 1", s.post(c, &o)().Body.String())
		endLongOutage(s, c)
		s.Ctx = s.Context()
		retry := s.post(s.Connect(), &o)
		require.Equal(s, http.StatusInternalServerError, retry().Code, "no retry has come yet")
		require.NoError(s, c.Shutdown(s.Ctx))
		require.Equal(s, "order 1", retry().Body.String())
	})
}

func TestResultOfWorkIsReturnedIfRedisDoesNotReplyToItsStoring(t *testing.T) {
	const notStored = "the result of an idempotent call may not be stored"
	// charge calls Idempotent, and lets Redis stall when the function returns.
	charge := func(s scene, opts ...rlock.Option) *holdfast.Client {
		c := s.Connect()
		result, err := c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) {
			cutOff(s, process{c})
			return []byte("first"), nil
		}, opts...)
		require.NoError(s, err)
		require.Equal(s, holdfast.Result{Value: []byte("first")}, result)
		return c
	}
	duplicate := func(s scene) holdfast.Result {
		return must(s.Connect().Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte("second"), nil },
			holdfast.Wait(time.Minute)))
	}
	playWithDefaultLog(t, "Redis returns", 1, func(s scene) {
		c := charge(s)
		time.AfterFunc(lease/2, func() { s.Link(c).Refuse(false) })
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, duplicate(s))
		require.Empty(s, s.logged(notStored))
	})
	playWithDefaultLog(t, "Redis returns within a longer lease", 1, func(s scene) {
		c := charge(s, holdfast.Lease(time.Hour))
		time.Sleep(3 * lease)
		s.Link(c).Refuse(false)
		require.True(s, duplicate(s).Replayed)
	})
	playWithDefaultLog(t, "each of several is logged", 1, func(s scene) {
		c := s.Connect()
		for range 3 {
			must(c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) {
				cutOff(s, process{c})
				return nil, nil
			}))
			time.Sleep(2 * time.Hour) // longer than the result is kept
			s.Link(c).Refuse(false)
			time.Sleep(lease)
		}
		require.Len(s, s.logged(notStored), 3)
	})
	playWithDefaultLog(t, "Redis returns after the lease", 1, func(s scene) {
		c := charge(s)
		time.Sleep(3 * lease)
		require.Empty(s, c.Holds())
		s.Link(c).Refuse(false)
		time.Sleep(lease / 2)
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, duplicate(s))
		require.Empty(s, s.logged(notStored))
	})
	longOutage := func(s scene) *holdfast.Client {
		c := charge(s)
		endLongOutage(s, c)
		require.Empty(s, must(s.Admin.Keys(s.Context(), "*:result").Result()), "no retry has come yet")
		return c
	}
	playWithDefaultLog(t, "the same client gets the retry", 1, func(s scene) {
		result := must(longOutage(s).Idempotent(s.Context(), "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte("second"), nil }))
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, result)
		time.Sleep(time.Minute)
		require.Empty(s, s.logged("idempotent call"))
	})
	playWithDefaultLog(t, "Shutdown stores it", 1, func(s scene) {
		require.NoError(s, longOutage(s).Shutdown(s.Context()))
		s.Ctx = s.Context()
		require.True(s, duplicate(s).Replayed)
	})
	playWithDefaultLog(t, "Shutdown stores it while another holder has the lock", 1, func(s scene) {
		c := charge(s)
		must(s.Connect().Lock("payment").Lock(s.Ctx))
		s.Link(c).Refuse(false)
		require.NoError(s, c.Shutdown(s.Context()))
		require.True(s, duplicate(s).Replayed)
		require.Empty(s, s.logged(notStored))
	})
	playWithDefaultLog(t, "a duplicate has run meanwhile", 1, func(s scene) {
		c := charge(s)
		require.Equal(s, holdfast.Result{Value: []byte("second")}, duplicate(s))
		s.Link(c).Refuse(false)
		time.Sleep(lease)
		require.Len(s, s.logged("has run twice"), 1)
		require.Equal(s, "second", string(duplicate(s).Value))
	})
	playWithDefaultLog(t, "a duplicate is running", 1, func(s scene) {
		c := charge(s)
		result := must(s.Connect().Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) {
			s.Link(c).Refuse(false)
			time.Sleep(lease)
			return []byte("second"), nil
		}, holdfast.Wait(time.Minute)))
		time.Sleep(lease)
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, result)
		require.Equal(s, "first", string(duplicate(s).Value), "a caller and its retry get the same result")
		require.Len(s, s.logged("has run twice"), 1)
	})
	playWithDefaultLog(t, "too many results are waiting", 1, func(s scene) {
		c, size := s.Connect(), 24<<20 // two of them fit
		var running, returned sync.WaitGroup
		running.Add(3)
		for i := range 3 {
			returned.Go(func() {
				must(c.Idempotent(s.Ctx, fmt.Sprint(i), time.Hour, func(context.Context) ([]byte, error) {
					running.Done()
					running.Wait()
					cutOff(s, process{c})
					return make([]byte, size), nil
				}))
			})
		}
		returned.Wait()
		time.Sleep(2 * lease)
		require.Len(s, s.logged(notStored), 1)
		require.Len(s, s.logged("exceed 64 MiB"), 1)
	})
	playWithDefaultLog(t, "the client is closed", 1, func(s scene) {
		require.ErrorIs(s, charge(s).Shutdown(s.Ctx), holdfast.ErrUncertain)
		require.Len(s, s.logged(notStored), 1)
	})
}

func TestResultIsReplayedWhileItsFirstWriteIsDelayed(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia()
		arrives := make(chan struct{})
		delayed := proxy.Add(faultproxy.Rule{Match: s.sending("store.lua"), Do: faultproxy.HoldRequest(arrives), Times: 1})
		call := func(value string) holdfast.Result {
			return must(c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte(value), nil },
				holdfast.Lease(time.Second), holdfast.Wait(time.Minute)))
		}
		var first sync.WaitGroup
		defer first.Wait()
		defer close(arrives)
		first.Go(func() { assert.Equal(s, "first", string(call("first").Value)) })
		<-delayed.Done()
		require.Equal(s, holdfast.Result{Value: []byte("first"), Replayed: true}, call("second"), "it has the lock once the first lease has expired")
	})
}

func TestResultIsReplayedIfItsWriteArrivesJustAfterTheNextRead(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia()
		writeArrives, readReturns := make(chan struct{}), make(chan struct{})
		write := proxy.Add(faultproxy.Rule{Match: s.sending("store.lua"), Do: faultproxy.HoldRequest(writeArrives), Times: 1})
		var first, second sync.WaitGroup
		first.Go(func() {
			must(c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return nil, nil }, holdfast.Lease(time.Second)))
		})
		<-write.Done()
		time.Sleep(time.Second)
		s.Servers[0].DB().Del("payment")
		hasLock := func(cmd []string) bool { return cmd[len(cmd)-2] != "" }
		read := proxy.Add(faultproxy.Rule{Match: faultproxy.All(s.sending("load.lua"), hasLock), Do: faultproxy.HoldReply(readReturns), Times: 1})
		second.Go(func() {
			_, err := c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return nil, errors.New("it runs again") })
			assert.NoError(s, err)
		})
		<-read.Done()
		s.Servers[0].DB().Del("payment") // otherwise the write is accepted only if both calls have the same holder ID
		close(writeArrives)
		first.Wait()
		close(readReturns)
		second.Wait()
	})
}

func TestIdempotentFailsIfItsResultIsRefused(t *testing.T) {
	play(t, func(s scene) {
		proxy, c := s.ConnectVia()
		proxy.Add(faultproxy.Rule{Match: s.sending("store.lua"), Do: faultproxy.Refusal("NOPERM no permissions")})
		result, err := c.Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte("first"), nil })
		require.ErrorIs(s, err, holdfast.ErrDenied)
		require.Equal(s, "first", string(result.Value))
	})
}

func TestCallThatFindsAnotherResultReturnsIt(t *testing.T) {
	for _, other := range []string{"first", "second"} {
		playWithDefaultLog(t, other, 1, func(s scene) {
			result, err := s.Connect().Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) {
				s.Servers[0].DB().Del("payment")
				must(s.Connect().Idempotent(s.Ctx, "payment", time.Hour, func(context.Context) ([]byte, error) { return []byte(other), nil }))
				return []byte("first"), nil
			})
			require.NoError(s, err)
			require.Equal(s, holdfast.Result{Value: []byte(other), Replayed: other != "first"}, result)
			require.Len(s, s.logged("has run twice"), 1)
		})
	}
}

func TestResultIsStoredBesideDataInTheKeyOfItsLock(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(s scene){
		"a field resembles a holder": func(s scene) { s.Servers[0].DB().HSet("order:1", "item:1", "2") },
		"the lock is gone": func(s scene) {
			s.Servers[0].DB().Del("order:1")
			s.Servers[0].DB().HSet("order:1", "status", "paid")
		},
	} {
		playAs(t, name, func(s scene) {
			c := s.Connect()
			for _, isReplayed := range []bool{false, true} {
				result, err := c.Idempotent(s.Ctx, "order:1", time.Hour, func(context.Context) ([]byte, error) {
					write(s)
					return nil, nil
				})
				require.NoError(s, err)
				require.Equal(s, isReplayed, result.Replayed)
			}
		})
	}
}

func TestIdempotentReportsTheLossThatHasCanceledItsFunction(t *testing.T) {
	play(t, func(s scene) {
		_, err := s.client("a").Idempotent(s.Ctx, "payment", time.Hour, func(ctx context.Context) ([]byte, error) {
			s.Servers[0].DB().Del("payment")
			<-ctx.Done()
			return nil, ctx.Err()
		})
		require.ErrorIs(s, err, context.Canceled)
		require.ErrorIs(s, err, holdfast.ErrLost)
	})
}
