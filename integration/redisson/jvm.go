package redisson

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Newest is the newest version of Redisson that the tests and benchmarks use.
const Newest = "4.9.0"

// startTimeout is how long a JVM may take until its Redisson is connected.
const startTimeout = 90 * time.Second

// JVM is a process with one Redisson client.
type JVM struct {
	version string
	id      string // Redisson's client id
	cmd     *exec.Cmd
	in      io.WriteCloser
	log     *tail

	mu    sync.Mutex
	next  int
	calls map[int]*Future
	gone  error // why no more replies will come

	ended chan struct{}
}

// Config is what a JVM is started with.
type Config struct {
	// Version of Redisson, as compiled by scripts/redisson.sh.
	Version string
	// Watchdog is Redisson's lockWatchdogTimeout: 0 means its default of 30 s.
	Watchdog time.Duration
	// Sharding is Redisson's ShardedSubscriptionMode, AUTO by default.
	Sharding string
	// Prefix is what Redisson's NameMapper puts before each name: none by default. From 4.8.0 on, the mapper is
	// Redisson's PrefixNameMapper, which skips names that already have the prefix.
	Prefix string
	// Addrs are host:port; several are a cluster.
	Addrs []string
	// Replica is the host:port of a single server's replica, or empty. Without it, Redisson waits for no replica.
	Replica string
}

// Start starts a JVM that is stopped when the test ends.
func Start(tb testing.TB, home string, c Config) *JVM {
	tb.Helper()
	j, err := Launch(home, c)
	require.NoError(tb, err)
	tb.Cleanup(func() {
		j.Kill()
		if tb.Failed() {
			tb.Logf("Redisson %s said: %s", c.Version, j.log)
		}
	})
	return j
}

// Launch starts a JVM and returns once its client is connected. home is what
// scripts/redisson.sh printed.
func Launch(home string, c Config) (*JVM, error) {
	if c.Watchdog == 0 {
		c.Watchdog = 30 * time.Second
	}
	if c.Sharding == "" {
		c.Sharding = "AUTO"
	}
	dir := filepath.Join(home, c.Version)
	path, err := os.ReadFile(filepath.Join(dir, "classpath"))
	if err != nil {
		return nil, err
	}
	// Keep JVMs small: several run on one machine, each for a few seconds.
	args := []string{
		"-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-cp", dir + string(os.PathListSeparator) + strings.TrimSpace(string(path)),
		"holdfast.Peer", strconv.FormatInt(c.Watchdog.Milliseconds(), 10), c.Sharding, c.Prefix,
	}
	if c.Replica != "" {
		args = slices.Insert(args, 0, "-Dreplica=redis://"+c.Replica)
	}
	for _, a := range c.Addrs {
		args = append(args, "redis://"+a)
	}
	j := &JVM{version: c.Version, cmd: exec.Command("java", args...), log: &tail{}, calls: make(map[int]*Future), ended: make(chan struct{})}
	j.cmd.Stderr = j.log
	out, err := j.cmd.StdoutPipe()
	if err == nil {
		j.in, err = j.cmd.StdinPipe()
	}
	ready := j.expect(nil)
	if err == nil {
		err = j.cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	go j.read(out)
	select {
	case <-ready.done:
		err = ready.err
	case <-time.After(startTimeout):
		err = fmt.Errorf("it isn't ready after %s", startTimeout)
	}
	if err == nil {
		err = json.Unmarshal(ready.value, &j.id)
	}
	if err != nil {
		j.Kill()
		return nil, fmt.Errorf("a JVM with Redisson %s: %w: %s", c.Version, err, j.log)
	}
	return j, nil
}

// ID is Redisson's client id, the first half of its owners.
func (j *JVM) ID() string { return j.id }

// Version is the version of Redisson.
func (j *JVM) Version() string { return j.version }

// Kill kills the process, as in a crash, and waits for it.
func (j *JVM) Kill() {
	_ = j.cmd.Process.Kill() // it may have ended already
	<-j.ended
}

// expect creates the future of the next call.
func (j *JVM) expect(tb testing.TB) *Future {
	j.mu.Lock()
	defer j.mu.Unlock()
	f := &Future{tb: tb, id: j.next, done: make(chan struct{})}
	j.next++
	j.calls[f.id] = f
	if j.gone != nil {
		f.end(nil, j.gone)
	}
	return f
}

// read dispatches replies until the process exits.
func (j *JVM) read(out io.Reader) {
	defer close(j.ended)
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<26) // the outcomes of a schedule are one line
	for lines.Scan() {
		var a struct {
			ID    *int            `json:"id"`
			Value json.RawMessage `json:"value"`
			Error string          `json:"error"`
		}
		if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
			a.Error = fmt.Sprintf("malformed reply: %s", lines.Bytes())
		}
		id := 0 // the first reply, which has no request
		if a.ID != nil {
			id = *a.ID
		}
		var err error
		if a.Error != "" {
			class, text, _ := strings.Cut(a.Error, ": ")
			err = &Exception{class, text}
		}
		j.mu.Lock()
		f := j.calls[id]
		delete(j.calls, id)
		j.mu.Unlock()
		if f != nil {
			f.end(a.Value, err)
		}
	}
	gone := errors.Join(errors.New("the JVM has ended"), lines.Err(), j.cmd.Wait())
	j.mu.Lock()
	defer j.mu.Unlock()
	j.gone = gone
	for _, f := range j.calls {
		f.end(nil, gone)
	}
}

// Owner is a Java thread, which is what Redisson treats as an owner.
type Owner struct {
	tb   testing.TB
	jvm  *JVM
	name string
}

// Owner returns this test's thread with the given name. The thread starts at its first call.
func (j *JVM) Owner(tb testing.TB, name string) *Owner { return &Owner{tb, j, tb.Name() + "/" + name} }

// Field returns the owner's ID as stored in Redis.
func (o *Owner) Field() string {
	o.tb.Helper()
	return o.jvm.id + ":" + strconv.FormatInt(Get[int64](o.object("", "").Call("threadId")), 10)
}

// Parked reports whether the owner's thread is blocked in a call, waiting for a message.
func (o *Owner) Parked() bool {
	o.tb.Helper()
	look := &Owner{o.tb, o.jvm, o.name + "/parked"}
	return Get[bool](look.object("", o.name).Call("parked"))
}

// Object is one of Redisson's objects, used by one owner.
type Object struct {
	owner      *Owner
	kind, name string
	names      []string
}

// Object returns an object: kind is the factory method of RedissonClient without
// its "get", or ReadLock or WriteLock.
func (o *Owner) Object(kind, name string) *Object { return o.object(kind, name) }

func (o *Owner) object(kind, name string) *Object { return &Object{owner: o, kind: kind, name: name} }

// MultiLock returns a multi lock of plain locks.
func (o *Owner) MultiLock(names ...string) *Object {
	return &Object{owner: o, kind: "MultiLock", names: names}
}

// Millis is a TimeUnit or RateIntervalUnit argument, and D a Duration.
const Millis = "ms"

// D makes a java.time.Duration.
func D(d time.Duration) any { return map[string]int64{"ms": d.Milliseconds()} }

// Call starts a method call and returns at once. The calls of one owner run sequentially.
func (o *Object) Call(method string, args ...any) *Future {
	j, tb := o.owner.jvm, o.owner.tb
	tb.Helper()
	if args == nil {
		args = []any{}
	}
	f := j.expect(tb)
	err := j.send(f, map[string]any{
		"owner": o.owner.name, "kind": o.kind, "name": o.name, "names": o.names, "call": method, "args": args,
	})
	require.NoError(tb, err)
	return f
}

// send writes the request of f. It returns an error only if the request can't be encoded; a failed write ends f.
func (j *JVM) send(f *Future, request map[string]any) error {
	request["id"] = f.id
	line, err := json.Marshal(request)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if _, err := j.in.Write(append(line, '\n')); err != nil && j.gone == nil {
		f.end(nil, err)
	}
	return nil
}

// Exception is what a Java call threw.
type Exception struct{ Class, Message string }

func (e *Exception) Error() string { return e.Class + ": " + e.Message }

// Future is a call in flight.
type Future struct {
	tb    testing.TB
	id    int
	once  sync.Once
	done  chan struct{}
	value json.RawMessage
	err   error
}

func (f *Future) end(value json.RawMessage, err error) {
	f.once.Do(func() {
		f.value, f.err = value, err
		close(f.done)
	})
}

// Done is closed once the call has ended.
func (f *Future) Done() <-chan struct{} { return f.done }

// Err waits for the call and returns its error: an *Exception, or that the JVM has exited.
func (f *Future) Err() error {
	f.tb.Helper()
	select {
	case <-f.done:
		return f.err
	case <-time.After(time.Minute):
		f.tb.Fatal("a Java call hangs")
		return nil
	}
}

// Answer waits for the call and returns its result as JSON, or nil if it threw.
func (f *Future) Answer() json.RawMessage {
	<-f.done
	return f.value
}

// OK waits for a call that must succeed.
func (f *Future) OK() {
	f.tb.Helper()
	require.NoError(f.tb, f.Err())
}

// Get waits for a call that must succeed, and returns its result.
func Get[T any](f *Future) T {
	f.tb.Helper()
	require.NoError(f.tb, f.Err())
	var v T
	require.NoError(f.tb, json.Unmarshal(f.value, &v), string(f.value))
	return v
}

// tail keeps the end of a process's output.
type tail struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b.Len() > 1<<16 {
		t.b.Reset()
	}
	return t.b.Write(p)
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.String()
}
