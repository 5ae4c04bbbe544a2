package transport

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// plainCommand is a redis.Cmd that prints with a space even if it has no arguments, as the typed commands of go-redis do. Datadog's
// hook, up to dd-trace-go 2.12, cuts the text at its first space, and panics if there is none.
type plainCommand struct{ redis.Cmd }

// newPlainCommand isn't inlined, because its copy of the command would enlarge the frame of readWithRole; see doc.go.
//
//go:noinline
func newPlainCommand(ctx context.Context, args ...any) *plainCommand {
	return &plainCommand{*redis.NewCmd(ctx, args...)}
}

// String implements redis.Cmder.
func (c *plainCommand) String() string {
	text := c.Cmd.String()
	if !strings.Contains(text, " ") {
		return text + ": "
	}
	return text
}

// command is a redis.Cmd that go-redis doesn't retry, and that knows how often it may have run.
//
// The command's final error doesn't say that. A hook may retry the command, and a cluster client sends a pipeline again
// if it got no connection. The error then describes only one of several attempts. So a command counts how often go-redis
// writes it to a connection, and subtracts each write whose own reply says that it didn't run.
type command struct {
	plainCommand
	isGrant   func(val any) bool // see script.Call.Replicated
	isNewHold bool
	form      form
	source    string // of its script
	// These are set if the command has a writeCounter.
	firstArg  *argument
	keys      []string
	transport *Transport

	mu      sync.Mutex // a hook may pass the arguments on to another goroutine
	runs    int        // writes that have run, or may run
	write   writeState
	lastErr error
	refusal error // of checkKeys
}

// writeState says whether the command's latest write to a connection still awaits its result.
type writeState uint8

const (
	writeSettled writeState = iota // there is none, or no later error can be its reply
	writePending                   // its attempt hasn't ended
	writeFailed                    // its attempt has failed, with an error that go-redis has yet to set
)

// newCommand returns a command that doesn't count its runs.
func newCommand(ctx context.Context, args ...any) *command {
	return &command{plainCommand: plainCommand{*redis.NewCmd(ctx, args...)}}
}

// firstKeyArg is the index of the first key among the arguments of a script's command.
const firstKeyArg = 3

// commandOf builds the command for one attempt of c. With bySharedSource, its batch completes it.
func (t *Transport) commandOf(ctx context.Context, c *script.Call, text script.Text, f form) *command {
	texts := slices.AppendSeq(make([][]byte, 0, c.Args.Len()), c.Args.All())
	args := append(make([]any, 0, firstKeyArg+len(c.Keys)+len(texts)), "evalsha", text.Hash, len(c.Keys))
	if f == bySource {
		args[0], args[1] = "eval", text.Source
	}
	for _, key := range c.Keys {
		args = append(args, key)
	}
	for i := range texts {
		args = append(args, (*argument)(&texts[i]))
	}
	cmd := newCommand(ctx, args...)
	cmd.isGrant, cmd.isNewHold, cmd.form, cmd.source = c.IsGrant, c.IsNewHold, f, text.Source
	if len(texts) > 0 && !c.IsReadOnly { // it doesn't matter how often a query runs
		args[firstKeyArg+len(c.Keys)] = writeCounter{cmd}
		cmd.firstArg = (*argument)(&texts[0])
		cmd.keys = c.Keys
		cmd.transport = t
	}
	return cmd
}

// argument is an argument of a script. Unlike a string, a pointer to it fits into an interface without an allocation. Hooks still see
// the usual types for the command's name, hash and keys.
type argument []byte

// MarshalBinary implements encoding.BinaryMarshaler.
func (a *argument) MarshalBinary() ([]byte, error) { return *a, nil }

// maxPrinted is enough for holder IDs and channels, and keeps a stored result or a plan from filling a trace.
const maxPrinted = 256

// String returns the beginning of the argument, for hooks that print commands. Binary data is in hex, because a trace must be
// valid UTF-8.
func (a *argument) String() string {
	start := (*a)[:min(len(*a), maxPrinted)]
	if !utf8.Valid(*a) {
		return hex.EncodeToString(start)
	}
	return strings.ToValidUTF8(string(start), "")
}

// possibleRuns returns how many of the command's writes have run, or may still run.
func (c *command) possibleRuns() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.runs
}

// refused returns the error of checkKeys.
func (c *command) refused() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refusal
}

// NoRetry implements redis.Cmder. It also notes the end of an attempt: outside a pipeline, go-redis calls NoRetry once
// after each failed attempt, but SetErr only when the hooks have returned. If two attempts have failed since the write,
// the error belongs to the second, whose handshake Redis may have refused. TestRunsAreCounted checks this behavior of go-redis.
func (c *command) NoRetry() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.write == writePending {
		c.write = writeFailed
	} else {
		c.write = writeSettled
	}
	return true
}

// SetErr implements redis.Cmder.
func (c *command) SetErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isNew := err != nil && !errors.Is(err, c.lastErr) // a pipeline that breaks returns the error of an earlier attempt
	if isNew && c.write != writeSettled && IsReply(err) && classify(err) != maybeRan {
		c.runs--
	}
	c.write, c.lastErr = writeSettled, err
	c.Cmd.SetErr(err)
}

// writeCounter takes the place of a script's first argument, because go-redis marshals an argument only to write it.
type writeCounter struct{ cmd *command }

// MarshalBinary implements encoding.BinaryMarshaler.
func (w writeCounter) MarshalBinary() ([]byte, error) {
	refusal := w.cmd.transport.checkKeys(w.cmd.keys, w.cmd.Args())
	w.cmd.mu.Lock()
	defer w.cmd.mu.Unlock()
	if refusal != nil { // Redis gets at most a part of the command, and go-redis closes the connection
		w.cmd.refusal = refusal
		return nil, errWriteAborted
	}
	w.cmd.runs++
	w.cmd.write = writePending
	return w.cmd.firstArg.MarshalBinary()
}

// String returns the argument, for hooks that print commands.
func (w writeCounter) String() string { return w.cmd.firstArg.String() }
