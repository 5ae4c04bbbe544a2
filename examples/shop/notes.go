package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/rlock"
)

const (
	// noteTokens is the estimated cost of a gift note.
	noteTokens = 1000
	// keepNotes is how long a note and its fence are stored.
	keepNotes = 30 * 24 * time.Hour
)

// answer is a reply of the language model.
type answer struct {
	text       string
	tokens     int64         // what the call has cost
	retryAfter time.Duration // positive if the reply is a 429
}

// postNote has a gift note written for an order.
func (p *pod) postNote(w http.ResponseWriter, r *http.Request) {
	note, err := p.writeNote(r.Context(), customer(r), planOf(r), r.PathValue("order"))
	p.reply(w, r, note, err)
}

// callModel simulates a metered API. It replies to the very first call with a 429.
func (p *pod) callModel(ctx context.Context) (answer, error) {
	calls, err := p.DB.Incr(ctx, p.Prefix+"model:calls").Result()
	if err != nil {
		return answer{}, err
	}
	if calls == 1 {
		stage.Say(p.name, "gets a 429 from the model, so all pods pause")
		return answer{retryAfter: 200 * time.Millisecond}, nil
	}
	stage.Say(p.name, "uses 300 of the %d tokens that it has estimated", noteTokens)
	return answer{text: "Happy birthday", tokens: 300}, stage.Work(ctx, 50*time.Millisecond)
}

// storeNote stores a note, unless a later holder of the order's lock has stored one.
func (p *pod) storeNote(ctx context.Context, order, note string) error {
	hold, isHeld := rlock.FromContext(ctx)
	if !isHeld {
		return errors.New("storeNote needs the lock of its order")
	}
	return p.notes.Set(ctx, p.Prefix+"db:note:"+order, hold.Token(), []byte(note), keepNotes)
}
