package script

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"syscall"
	"time"
)

const (
	firstPause = 20 * time.Millisecond
	// MaxPause is the longest Pause.
	MaxPause = 500 * time.Millisecond
)

// Pause is how long to wait until a command is sent again that had no answer: longer each time.
// The zero value is for the first time, which is at once.
type Pause time.Duration

// Next returns how long to wait now. asked is when the last copy was sent, and err why it had no
// answer: the time that this took counts.
func (p *Pause) Next(asked time.Time, err error) time.Duration {
	d := time.Duration(*p)
	longer := 2 * d
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		// go-redis may have a hundred connections that ended like this one, and meets another each time.
		longer = d + time.Millisecond
	}
	*p = Pause(min(max(longer, firstPause), MaxPause))
	d = d/2 + rand.N(d/2+1)
	return max(d-time.Since(asked), min(d, firstPause))
}

// Rest logs that a request had no answer, and waits until it is to be sent again, or until over or the
// client is closed.
func (r *Runner) Rest(p *Pause, asked time.Time, why error, key string, over <-chan struct{}) {
	level, before := slog.LevelDebug, *p
	d := p.Next(asked, why)
	if *p == Pause(MaxPause) && before != *p { // once, after a second or so
		level = slog.LevelWarn
	}
	r.log.Log(context.Background(), level, "holdfast: no answer, sending again", "key", key, "cause", why)
	select {
	case <-time.After(d):
	case <-over:
	case <-r.tasks.Done():
	}
}
