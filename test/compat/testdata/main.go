// This program writes and reads what holdfast stores. scripts/compat.sh builds it against the working tree and against
// the last release. It is in testdata because it imports module fence, which the root module must not.
//
// A file formatN.go has the states that format N added. To record the fixture of format N, the script builds only this
// file, dump.go and the files of the formats up to N. So those files may use only the API of that format's commit.
//
//	write ADDR FILE        stores every state in Redis and in the SQLite FILE, and exits
//	read  ADDR FILE        checks those states and continues to use them
//	dump  ADDR FILE        prints what is stored, as a fixture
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
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// A state is what one version stores under the name n, and what another then expects.
type state struct{ write, read func(n string) }

// writtenKey is the list of the states that were written.
const writtenKey = "written"

var (
	ctx    context.Context
	client *holdfast.Client
	rdb    *redis.Client // for the check's own keys
	dbFile string        // the SQLite database
	// open returns a new client of the server.
	open   func(opts ...holdfast.Option) *holdfast.Client
	failed atomic.Bool
)

// options make clients whose leases don't expire during the check, and whose polling can't hide a missed notification.
var options = []holdfast.Option{
	holdfast.WithLease(time.Hour), holdfast.WithPollFallback(time.Hour), holdfast.WithCommandTimeout(time.Minute),
}

var modes = map[string]func(args []string){
	"write": write,
	"read":  read,
	"port":  func([]string) { fmt.Println(must(net.Listen("tcp", "127.0.0.1:0")).Addr().(*net.TCPAddr).Port) },
}

// timeout ends a mode, or the reading of one state of a fixture.
const timeout = 2 * time.Minute

func main() {
	mode, found := modes[os.Args[1]]
	if !found {
		panic("unknown mode " + os.Args[1])
	}
	var cancel func()
	ctx, cancel = context.WithTimeout(context.Background(), timeout)
	defer cancel()
	mode(os.Args[2:])
	if failed.Load() {
		os.Exit(1)
	}
	os.Exit(0) // without canceling ctx, which would make the writer leave its group
}

// dial connects to a real server.
func dial(addr string) {
	rdb = redis.NewClient(&redis.Options{Addr: addr, PoolSize: 50, ReadTimeout: time.Minute})
	open = func(opts ...holdfast.Option) *holdfast.Client { return must(holdfast.Open("redis://"+addr, opts...)) }
	client = connect()
}

// connect returns a new client. Its opts override the common options.
func connect(opts ...holdfast.Option) *holdfast.Client { return open(slices.Concat(options, opts)...) }

func write(args []string) {
	dial(args[0])
	dbFile = args[1]
	for _, name := range slices.Sorted(maps.Keys(states)) {
		ok(rdb.RPush(ctx, writtenKey, name).Err())
		try("write "+name, func() { states[name].write(name) })
	}
}

// read reads the states that both versions have. The last release lacks those of a later format.
func read(args []string) {
	dial(args[0])
	dbFile = args[1]
	count := 0
	for _, name := range must(rdb.LRange(ctx, writtenKey, 0, -1).Result()) {
		if s, found := states[name]; found {
			try("read "+name, func() { s.read(name) })
			count++
		}
	}
	equal("any state read", count > 0, true)
	fmt.Println(count, "states read")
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

func note(key, text string) { ok(rdb.HSet(ctx, "notes", key, text).Err()) }

func noted(key string) string { return must(rdb.HGet(ctx, "notes", key).Result()) }
