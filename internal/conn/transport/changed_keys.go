package transport

import (
	"context"
	_ "embed"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// A go-redis hook that prefixes keys is a common way to share a server. But it doesn't see the keys that scripts derive, the
// channels, or the batches that go directly to a cluster's node. So one lock would get two keys, or two locks one queue.

// errWriteAborted ends the write of a command whose key was changed. go-redis gives it to the other commands of the batch too,
// for which it is a broken connection.
var errWriteAborted = errors.New("a command of the same batch was refused, because a go-redis hook has changed its key")

// changedKeyError is the error of a command whose key was changed. It matches ErrInvalid.
type changedKeyError struct{ error }

func (e changedKeyError) Unwrap() error { return e.error }

// IsChangedKey reports whether err is about a key that a hook has changed.
func IsChangedKey(err error) bool {
	_, ok := errors.AsType[changedKeyError](err)
	return ok
}

// ChangedKey implements script.Transport.
func (t *Transport) ChangedKey() error {
	if err := t.changedKey.Load(); err != nil {
		return *err
	}
	return nil
}

// checkKeys compares the keys of a call with the arguments of its command, and returns nil if they are the same. It is called
// while go-redis writes the command, because a hook may restore or mask the arguments afterwards.
func (t *Transport) checkKeys(keys []string, args []any) error {
	for i, key := range keys {
		sent := key // a hook that uses another type goes undetected
		switch arg := args[firstKeyArg+i].(type) {
		case string:
			sent = arg
		case []byte:
			sent = string(arg)
		case *string:
			if arg != nil {
				sent = *arg
			}
		}
		if sent != key {
			return t.noteChangedKey(key, sent)
		}
	}
	return nil
}

func (t *Transport) noteChangedKey(key, sent string) error {
	err := changedKeyError{errs.Invalid("a go-redis hook has changed the key %s to %s, so two processes could hold the same lock: "+
		"give holdfast a client without the hook, and WithPrefix. That changes the auxiliary keys, so stop the old processes first",
		errs.Quote(key), errs.Quote(sent))}
	t.changedKey.CompareAndSwap(nil, &err)
	return err
}

//go:embed hooks.lua
var hooksSrc string

var hooksScript = script.New("hooks.lua", hooksSrc)

// checkClusterHooks sends one script through the hooks of the user's cluster client, before the first grant. A grant
// bypasses them, so only its release would show that they change keys. Concurrent callers for a node share the script.
func (t *Transport) checkClusterHooks(ctx context.Context, c *script.Call) error {
	if t.cluster == nil || t.cfg.IsOwned || c.IsGrant == nil || t.hasCheckedHooks.Load() {
		return nil
	}
	key := c.Keys[0]
	_, err, _ := t.serverOf(key).firstUse.Do("hooks", func() (any, error) {
		ctx, cancel := t.sendContext(context.WithoutCancel(ctx))
		defer cancel()
		call := script.NewCall(hooksScript, []string{key}, "")
		cmd := t.commandOf(ctx, &call, hooksScript.Text(false), bySource)
		err := t.rdb.Process(ctx, cmd)
		switch {
		case cmd.refused() != nil:
			return nil, cmd.refused()
		case err == nil, cmd.possibleRuns() > 0:
			t.hasCheckedHooks.Store(true)
			return nil, nil
		case IsReply(err): // maybe to the handshake, so the next grant checks again. This one gets its own reply
			return nil, nil
		}
		t.cluster.ReloadState(ctx) // as after any other failure to connect
		return nil, WrapError(mapConnectTimeout(err))
	})
	return err
}
