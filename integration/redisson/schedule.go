package redisson

import (
	"context"
	"encoding/json"
	"time"
)

// Schedule is a list of requests for one name. Each request arrives at its time, even if earlier requests still wait.
type Schedule struct {
	Name     string        `json:"name"`
	Clients  int           `json:"clients"`
	Permits  int64         `json:"permits"` // of a semaphore; zero for a lock
	MaxWait  time.Duration `json:"maxWait"`
	Lease    time.Duration `json:"lease"`    // of a lock; zero means that it is renewed
	Requests []Request     `json:"requests"` // in order of arrival
}

// Request is a call that acquires, works and releases.
type Request struct {
	Arrival time.Duration `json:"arrival"` // since the start of the schedule
	Client  int           `json:"client"`  // counted from 0
	Kind    Kind          `json:"kind"`
	Work    time.Duration `json:"work"`
}

// Kind is what a Request acquires.
type Kind string

// The kinds of request.
const (
	Lock       Kind = "Lock"
	FairLock   Kind = "FairLock"
	FencedLock Kind = "FencedLock"
	ReadLock   Kind = "ReadLock"
	WriteLock  Kind = "WriteLock"
	Semaphore  Kind = "Semaphore"
)

// Outcome is the result of a Request. The zero value means that its wait timed out.
type Outcome struct {
	Served bool          `json:"served"`
	Waited time.Duration `json:"waited"` // from the call to the grant
}

// Play runs s with new Redisson clients that have the JVM's configuration, and returns an outcome for each request.
// It blocks until all requests have ended. If ctx is done first, Play returns but the JVM continues.
//
// If any request throws, the error is an *Exception.
func (j *JVM) Play(ctx context.Context, s Schedule) ([]Outcome, error) {
	f := j.expect(nil)
	if err := j.send(f, map[string]any{"owner": "schedule/" + s.Name, "call": "play", "schedule": s}); err != nil {
		return nil, err
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if f.err != nil {
		return nil, f.err
	}
	var outcomes []Outcome
	err := json.Unmarshal(f.value, &outcomes)
	return outcomes, err
}
