package liveness

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// troubleKind is a cause of slow replies that sending less doesn't cure.
type troubleKind string

const (
	stalled      troubleKind = "stall"         // for the trouble's whole length
	slowCommands troubleKind = "slow commands" // of another application, one after another
	slowLink     troubleKind = "slow link"     // the round trip varies
	slowReplica  troubleKind = "slow replica"  // it lags by most
	deadConns    troubleKind = "dead connections"
)

// trouble is a period of a stream in which replies are slow. Its times are drawn between least and most.
type trouble struct {
	kind        troubleKind
	at, length  time.Duration
	least, most time.Duration
}

func (tr trouble) String() string {
	return fmt.Sprintf("%s at %v for %v (%v to %v)", tr.kind, tr.at, tr.length, tr.least, tr.most)
}

// drawTroubles draws a sequence of troubles that lasts until end. Replies mostly stay within the callers' timeouts.
func drawTroubles(d dice, from, end, timeout time.Duration, isReplicated bool) (all []trouble) {
	for at := from; at < end; {
		tr := trouble{kind: pick(d, stalled, slowCommands, slowCommands, slowLink, slowReplica), at: at, length: pick(d, 3*time.Second, 8*time.Second, end)}
		tr.most = min(timeout/time.Duration(pick(d, 2, 3, 6)), 1200*ms)
		tr.least = tr.most / time.Duration(pick(d, 2, 5, 16))
		switch {
		case tr.kind == stalled:
			tr.length = pick(d, 200*ms, 800*ms, 2*time.Second, 4*time.Second)
		case tr.kind == slowCommands: // if two of them exceed the read timeout, chance decides which connections survive
			tr.most = min(tr.most, 700*ms)
		case tr.kind == slowReplica && !isReplicated:
			continue
		}
		all = append(all, tr)
		at += tr.length + pick(d, 0, 0, 2*time.Second)
	}
	return all
}

// stage is what a trouble acts on.
type stage struct {
	dice
	server    *server.Server
	replica   *server.Replica
	links     []*link.Link
	roundTrip time.Duration // without troubles
}

// play blocks until the trouble is over, or ctx ends.
func (s stage) play(ctx context.Context, tr trouble) {
	ctx, cancel := context.WithTimeout(ctx, tr.length)
	defer cancel()
	draw := func() time.Duration { return tr.least + time.Duration(s.Int64N(int64(tr.most-tr.least)+1)) }
	setRoundTrip := func(d time.Duration) {
		for _, l := range s.links {
			l.SetRoundTrip(d)
		}
	}
	switch tr.kind {
	case stalled:
		s.server.Stall(tr.length)
	case slowCommands:
		for task.Sleep(time.Until(s.server.Stall(draw()))+s.roundTrip, ctx.Done()) {
			continue
		}
	case slowLink:
		for setRoundTrip(draw()); task.Sleep(250*ms, ctx.Done()); {
			setRoundTrip(draw())
		}
		setRoundTrip(s.roundTrip)
	case slowReplica:
		s.replica.SetLag(tr.most)
		<-ctx.Done()
		s.replica.SetLag(usualLag(s.roundTrip))
	case deadConns:
		for _, l := range s.links {
			l.Drop()
		}
	}
	<-ctx.Done()
}

func usualLag(roundTrip time.Duration) time.Duration { return min(roundTrip, 5*ms) }
