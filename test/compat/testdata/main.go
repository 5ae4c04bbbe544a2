// This program is built by scripts/compat.sh once for each release and once for the working tree.
// It may use only what the oldest release offers; a file since_COMMIT.go is left out for releases
// before COMMIT. It is in testdata because it imports module fence, which the root module must not.
//
//	write ADDR FILE        stores every kind of state in Redis and in the SQLite FILE, and exits
//	read  ADDR FILE        checks that state and continues to use it
//	mixed ADDR ME OTHER    uses the same names as another process, at the same time
//	fields                 lists members of public types that are declared in internal packages
//	port                   prints a free port
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

var (
	ctx    context.Context
	client *holdfast.Client
	rdb    *redis.Client // for the check's own keys
	failed atomic.Bool
)

// apidiff doesn't look behind an alias of a type from another package.
var aliases = []any{
	&holdfast.NotAcquiredError{}, &holdfast.NotHeldError{}, &holdfast.NotReplicatedError{}, new(holdfast.Reason),
	&holdfast.Acquired{}, &holdfast.Refused{}, &holdfast.Released{}, &holdfast.HoldLost{},
	&holdfast.Renewed{}, &holdfast.RenewalFailed{},
}

func main() {
	mode := os.Args[1]
	switch mode {
	case "port":
		fmt.Println(must(net.Listen("tcp", "127.0.0.1:0")).Addr().(*net.TCPAddr).Port)
		return
	case "fields":
		for _, v := range aliases {
			listMembers(reflect.TypeOf(v))
		}
		return
	}
	var cancel func()
	ctx, cancel = context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	rdb = redis.NewClient(&redis.Options{Addr: os.Args[2], PoolSize: 50, ReadTimeout: time.Minute})
	client = connect()
	switch mode {
	case "mixed":
		mixed(pair{me: os.Args[3], other: os.Args[4]})
	case "write":
		for _, name := range slices.Sorted(maps.Keys(states)) {
			ok(rdb.RPush(ctx, "written", name).Err())
			try("write "+name, func() { states[name].write(name) })
		}
	case "read":
		written := must(rdb.LRange(ctx, "written", 0, -1).Result()) // an older release has fewer states
		equal("any state written", len(written) > 0, true)
		for _, name := range written {
			try("read "+name, func() { states[name].read(name) })
		}
		fmt.Println(len(written), "states read")
	default:
		panic("unknown mode " + mode)
	}
	if failed.Load() {
		os.Exit(1)
	}
	os.Exit(0) // without canceling ctx, which would make the writer leave its group
}

// connect returns a client whose leases don't expire during the check, and whose polling can't hide a missed notification.
func connect(opts ...holdfast.Option) *holdfast.Client {
	return must(holdfast.Open("redis://"+os.Args[2], append(opts,
		holdfast.WithLease(time.Hour), holdfast.WithPollFallback(time.Hour), holdfast.WithCommandTimeout(time.Minute))...))
}

func listMembers(t reflect.Type) {
	for m := range t.Methods() {
		fmt.Println(t.Elem().Name() + "." + m.Name + "()")
	}
	if t = t.Elem(); t.Kind() == reflect.Struct {
		for _, f := range reflect.VisibleFields(t) {
			if f.IsExported() {
				fmt.Println(t.Name()+"."+f.Name, f.Type.Name(), f.Type.Kind())
			}
		}
	}
}

// try runs f, and reports its panic as a failure. The helpers below panic.
func try(what string, f func()) {
	defer func() {
		if p := recover(); p != nil {
			fmt.Printf("%s: %v\n", what, p)
			failed.Store(true)
		}
	}()
	f()
}

// together tries f for all of m at once.
func together[T any](what string, m map[string]T, f func(name string, v T)) {
	var wg sync.WaitGroup
	for name, v := range m {
		wg.Go(func() { try(what+" "+name, func() { f(name, v) }) })
	}
	wg.Wait()
}

// until polls until cond is true. The timeout of ctx ends it.
func until(cond func() bool) {
	for tick := time.Tick(50 * time.Millisecond); !cond(); <-tick {
		ok(ctx.Err())
	}
}

func ok(err error) { is(err, nil) }

func is(err, target error) {
	if !errors.Is(err, target) {
		panic(fmt.Sprintf("error is %v, want %v", err, target))
	}
}

func must[T any](v T, err error) T {
	ok(err)
	return v
}

func errOf[T any](_ T, err error) error { return err }

func equal[T comparable](what string, got, want T) {
	if got != want {
		panic(fmt.Sprintf("%s is %v, want %v", what, got, want))
	}
}
