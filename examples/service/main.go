// Service is a whole main to copy: an HTTP server, a queue consumer and a job that stop safely at SIGTERM.
// backend.go simulates your database, queue and payment provider, and demo.go stops the service during a charge.
//
//	go run ./examples/service                          runs the demo
//	go run ./examples/service -listen 127.0.0.1:8080   serves until Ctrl-C; needs HOLDFAST_REDIS_URL
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfastotel"
	"github.com/holdfast-go/holdfast/schedule"
)

var listen = flag.String("listen", "", "serve at this address, such as 127.0.0.1:8080, until Ctrl-C or SIGTERM")

func main() {
	flag.Parse()
	if *listen == "" {
		demo()
		return
	}
	redis.SetLogger(holdfast.RedisLogger(slog.Default()))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills the process
	if err := run(ctx, *listen, os.Getenv("HOLDFAST_REDIS_URL"), "shop:"); err != nil {
		slog.Error("the service has failed", "cause", err)
		os.Exit(1)
	}
}

// run serves until ctx is canceled or a part fails. It then lets the work finish, and shuts the client down.
func run(ctx context.Context, address, url, prefix string) (err error) {
	backend, err := openBackend(url, prefix)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, backend.close()) }()

	client, err := holdfast.Open(url, holdfast.WithPrefix(prefix+"locks:"), holdfast.WithLogger(slog.Default()), holdfastotel.Instrument())
	if err != nil {
		return err
	}
	defer func() { // the work takes up to 15 s and a few commands to end, so the sum fits into Kubernetes' 30 s
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err = errors.Join(err, client.Shutdown(ctx))
	}()
	switch err := client.Ping(ctx); {
	case errors.Is(err, holdfast.ErrUnavailable), // Redis is down or loading; calls work when it is back
		errors.Is(err, holdfast.ErrEvicts), errors.Is(err, holdfast.ErrNoPubSub):
		slog.Warn("checking Redis", "cause", err)
	case err != nil:
		return except(err, context.Canceled)
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	slog.Info("listening", "address", listener.Addr(), "client", client.ID())
	s := &service{client: client, backend: backend}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /accounts/{account}/deposits", s.deposit)
	server := &http.Server{Handler: mux, ReadTimeout: 3 * time.Second, IdleTimeout: time.Minute}

	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return except(server.Serve(listener), http.ErrServerClosed) })
	parts.Go(func() error {
		<-ctx.Done()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second) // longer than any request
		defer cancel()
		return server.Shutdown(ctx)
	})
	parts.Go(func() error { s.consume(ctx); return nil })
	parts.Go(func() error {
		err := schedule.Run(ctx, client, "report", "@every 1s", backend.report, schedule.AtMost(10*time.Second))
		return except(err, context.Canceled)
	})
	return parts.Wait()
}

// except returns err unless it is the normal one.
func except(err, normal error) error {
	if errors.Is(err, normal) {
		return nil
	}
	return err
}

type service struct {
	client  *holdfast.Client
	backend *backend
}

// deposit adds to a balance under the account's lock, and replies with the new balance. It takes at most 13 s: 3 s to read
// the request, 7 s to wait and to read the balance, and 3 s to write.
func (s *service) deposit(w http.ResponseWriter, r *http.Request) {
	account := r.PathValue("account")
	amount, err := strconv.ParseInt(r.FormValue("amount"), 10, 32)
	if err != nil || amount <= 0 {
		http.Error(w, "amount must be a positive integer", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 7*time.Second)
	defer cancel()
	balance, err := holdfast.DoValue(ctx, s.client.Lock("account:"+account), func(ctx context.Context) (int64, error) {
		balance, err := s.backend.balance(ctx, account)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		// A canceled write would still commit, after the lock's release. So the write outlasts a caller that hangs up.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		balance += amount
		return balance, s.backend.setBalance(ctx, account, balance)
	}, holdfast.Wait(5*time.Second))
	switch {
	case errors.Is(err, holdfast.ErrNotAcquired): // nothing has happened, so the caller can retry
		http.Error(w, "the account is busy", http.StatusLocked)
	case err != nil:
		slog.Error("a deposit has failed", "account", account, "cause", err)
		http.Error(w, "the outcome of the deposit is unknown", http.StatusInternalServerError)
	default:
		fmt.Fprintln(w, balance)
	}
}

// consume handles orders until ctx is canceled. The queue redelivers an order that isn't acknowledged.
func (s *service) consume(ctx context.Context) {
	for ctx.Err() == nil {
		order, err := s.backend.receive(ctx)
		if err == nil {
			err = s.handle(ctx, order)
		}
		// ErrNotAcquired means that another process has the same order, or that no permit became free.
		isNormal := errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.Canceled)
		if err != nil && !isNormal {
			slog.Warn("consuming an order", "order", order, "cause", err)
		}
	}
}

// handle charges an order and acknowledges it. Once a charge has succeeded, a further delivery gets its receipt.
func (s *service) handle(ctx context.Context, order string) error {
	// The permit goes around Idempotent. Inside, a lost permit would turn a finished charge into an error, so nothing
	// would be stored, and the redelivery would charge again.
	provider := s.client.ExpirableSemaphore("provider").WithLimit(2)
	result, err := holdfast.DoValue(ctx, provider, func(ctx context.Context) (holdfast.Result, error) {
		return s.client.Idempotent(ctx, "charge:"+order, 24*time.Hour, func(ctx context.Context) ([]byte, error) {
			// Canceling wouldn't undo the charge, so it outlasts a signal and a lost lock. The timeout frees the permit if it hangs.
			// Idempotent has checked ctx.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
			defer cancel()
			// Any error repeats the charge, as do a crash and an empty restart of Redis. So your provider needs the order as its
			// idempotency key.
			receipt, err := s.backend.charge(ctx, order)
			if err != nil {
				return nil, err
			}
			return json.Marshal(receipt)
		})
	}, holdfast.Wait(5*time.Second))
	if err != nil {
		return err
	}
	var receipt receipt
	if err := json.Unmarshal(result.Value, &receipt); err != nil {
		return fmt.Errorf("decode the receipt: %w", err)
	}
	slog.Info("paid", "order", order, "charge", receipt.Charge, "replayed", result.Replayed)
	return s.backend.acknowledge(ctx, order) // if this fails, the redelivery gets the stored receipt
}
