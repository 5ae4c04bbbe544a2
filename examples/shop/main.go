// Shop is an order service on two pods, with limits per plan, idempotency keys, a catalog that is built once, a lock per
// item, gift notes from a metered API, warehouses that are spread over the pods, metrics and holdfast's web page.
// locking.go has all its locking code.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/holdfastotel"
	"github.com/holdfast-go/holdfast/holdfastui"
)

var listen = flag.String("listen", "", "serve at this address, such as 127.0.0.1:8080, until Ctrl-C")

func main() {
	flag.Parse()
	stage.Main(run)
}

func run(ctx context.Context, s *stage.Stage) error {
	registry := prometheus.NewRegistry()
	reader, err := exporter.New(exporter.WithRegisterer(registry))
	if err != nil {
		return err
	}
	metrics := holdfastotel.Instrument(holdfastotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))))
	notes, err := fence.NewValues(s.DB, fence.KeepFence(keepNotes))
	if err != nil {
		return err
	}
	var pods []*pod
	for _, name := range []string{"pod-1", "pod-2"} {
		client, err := s.Pod(holdfast.WithLabel(name), holdfast.WithTokenTTL(time.Hour), metrics)
		if err != nil {
			return err
		}
		defer client.Close()
		pods = append(pods, &pod{s, name, client, notes})
	}
	api, err := balance(pods)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/", api)
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/locks/", holdfastui.Handler(pods[0].client)) // a real shop would put it behind a login
	return serve(ctx, mux, pods)
}

// balance returns a handler that sends requests to the pods in turn.
func balance(pods []*pod) (http.Handler, error) {
	handlers := make([]http.Handler, len(pods))
	for i, p := range pods {
		var err error
		if handlers[i], err = p.protect(p.api()); err != nil {
			return nil, err
		}
	}
	var next atomic.Uint64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handlers[next.Add(1)%uint64(len(handlers))].ServeHTTP(w, r)
	}), nil
}

// serve runs the shop until the tour has ended, or with -listen until ctx is canceled.
func serve(ctx context.Context, handler http.Handler, pods []*pod) error {
	listener, err := net.Listen("tcp", cmp.Or(*listen, "127.0.0.1:0"))
	if err != nil {
		return err
	}
	url, server := "http://"+listener.Addr().String(), &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error { return except(server.Serve(listener), http.ErrServerClosed) })
	running.Go(func() error { <-ctx.Done(); return server.Close() })
	for _, p := range pods {
		running.Go(func() error { return except(p.ship(ctx), context.Canceled) })
	}
	if *listen != "" {
		fmt.Printf("%[1]s/catalog, %[1]s/locks/, %[1]s/metrics\ncurl -i -X POST -H 'Customer: ann' -H 'Idempotency-Key: 1' %[1]s/orders/book\n", url)
		return running.Wait()
	}
	err = tour(ctx, url, pods[0].client)
	stop()
	if err = errors.Join(err, running.Wait()); err == nil {
		fmt.Println("one catalog, one order, one request too many, six notes, two warehouses per pod")
	}
	return err
}

// except returns err unless it is the normal one.
func except(err, normal error) error {
	if errors.Is(err, normal) {
		return nil
	}
	return err
}
