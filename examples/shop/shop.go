package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/fence"
)

const itemsInStock = 100

var (
	warehouses = []string{"north", "east", "south", "west"}
	errSoldOut = errors.New("sold out")
)

// pod is one process of the shop. Its data is in Redis too, but could be in any database.
type pod struct {
	*stage.Stage
	name   string
	client *holdfast.Client
	notes  *fence.Values
}

// customer returns who has sent a request. A real shop would authenticate it.
func customer(r *http.Request) string { return r.Header.Get("Customer") }

// identified lets requests without a customer only read. Idempotency would refuse the others with 500.
func identified(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if customer(r) == "" && r.Method != http.MethodGet && r.Method != http.MethodHead {
			http.Error(w, "send your name in the header field Customer", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (p *pod) api() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /catalog", func(w http.ResponseWriter, r *http.Request) {
		catalog, err := p.catalog(r.Context())
		p.reply(w, r, catalog, err)
	})
	mux.HandleFunc("POST /orders/{item}", func(w http.ResponseWriter, r *http.Request) {
		order, err := p.sell(r.Context(), r.PathValue("item"))
		p.reply(w, r, fmt.Sprint("order ", order), err)
	})
	mux.HandleFunc("GET /usage", func(w http.ResponseWriter, r *http.Request) {
		usage, err := p.usage(r)
		p.reply(w, r, fmt.Sprintf("%+v", usage.Limits), err)
	})
	mux.HandleFunc("POST /notes/{order}", p.postNote)
	return mux
}

func (p *pod) reply(w http.ResponseWriter, r *http.Request, text string, err error) {
	switch {
	case errors.Is(err, errSoldOut):
		http.Error(w, "sold out", http.StatusGone)
	case errors.Is(err, errTryLater):
		stage.Say(p.name, "%v", err)
		status := http.StatusServiceUnavailable
		if r.Method == http.MethodPost { // see hadNoEffect
			status = http.StatusLocked
		}
		http.Error(w, "try again later", status)
	case err != nil:
		stage.Say(p.name, "%v", err)
		http.Error(w, "the shop has a problem", http.StatusInternalServerError)
	default:
		fmt.Fprintln(w, text)
	}
}

func (p *pod) cachedCatalog(ctx context.Context) (catalog string, found bool, err error) {
	catalog, err = p.DB.Get(ctx, p.Prefix+"db:catalog").Result()
	if errors.Is(err, redis.Nil) {
		return "", false, nil
	}
	return catalog, err == nil, err
}

func (p *pod) buildCatalog(ctx context.Context) (string, error) {
	stage.Say(p.name, "builds the catalog")
	if err := stage.Work(ctx, 100*time.Millisecond); err != nil {
		return "", err
	}
	edition, err := p.DB.Incr(ctx, p.Prefix+"db:editions").Result()
	if err != nil {
		return "", err
	}
	catalog := fmt.Sprint("catalog ", edition)
	return catalog, p.DB.Set(ctx, p.Prefix+"db:catalog", catalog, time.Minute).Err()
}

// takeFromStock reads and then writes, so it needs a lock.
func (p *pod) takeFromStock(ctx context.Context, item string) (order int64, err error) {
	stage.Say(p.name, "takes one %q from the stock, under its lock", item)
	sold, err := p.DB.HGet(ctx, p.Prefix+"db:sold", item).Int64()
	if err != nil && !errors.Is(err, redis.Nil) {
		return 0, err
	}
	if sold == itemsInStock {
		return 0, errSoldOut
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // canceling wouldn't undo the write
	defer cancel()
	return sold + 1, p.DB.HSet(ctx, p.Prefix+"db:sold", item, sold+1).Err()
}

func (p *pod) shipFrom(ctx context.Context, warehouse string) error {
	stage.Say(p.name, "ships from warehouse %s", warehouse)
	<-ctx.Done() // a real shop would consume the warehouse's queue
	return nil
}
