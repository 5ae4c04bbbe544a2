package inspect

import (
	"encoding/json"
	"time"
)

// The JSON form of Waits. Lists are never null.
type (
	jsonCall struct {
		Client    string    `json:"client"`
		Label     string    `json:"label"`
		Name      string    `json:"name"`
		Key       string    `json:"key"`
		Kind      string    `json:"kind"`
		Count     int       `json:"count"`
		Since     time.Time `json:"since"`
		Age       int64     `json:"ageMs"`
		ReportAge int64     `json:"reportAgeMs"`
		Where     string    `json:"where"`
		Quorum    bool      `json:"quorum,omitempty"`
		Expected  bool      `json:"expected,omitempty"`
	}
	jsonHold struct {
		jsonCall
		Owner string `json:"owner"`
	}
	jsonWait struct {
		jsonCall
		Inside       []LongHold `json:"inside"`
		BlockedBy    []LongHold `json:"blockedBy"`
		Blocker      string     `json:"blocker,omitempty"`
		BehindWriter bool       `json:"behindWriter,omitempty"`
	}
	jsonDeadlock struct {
		Possible bool       `json:"possible"`
		Steps    []SlowWait `json:"steps"`
	}
	jsonWaits struct {
		At         time.Time  `json:"at"`
		Deadlocks  []Deadlock `json:"deadlocks"`
		Waits      []SlowWait `json:"waits"`
		Holds      []LongHold `json:"holds"`
		Omitted    int        `json:"omitted,omitempty"`
		Full       bool       `json:"full,omitempty"`
		Unreadable int        `json:"unreadable,omitempty"`
	}
)

func (c Call) json() jsonCall {
	return jsonCall{
		Client: valid(c.Client), Label: valid(c.Label()), Name: valid(c.Name), Key: valid(c.Key), Kind: c.Kind, Count: c.Count,
		Since: c.Since.UTC(), Age: c.Age.Milliseconds(), ReportAge: c.ReportAge.Milliseconds(),
		Where: c.Where, Quorum: c.Quorum, Expected: c.Expected,
	}
}

func notNil[T any](list []T) []T { return append([]T{}, list...) }

// MarshalJSON encodes h as described for [Waits].
func (h LongHold) MarshalJSON() ([]byte, error) {
	return json.Marshal(jsonHold{h.json(), valid(h.Owner)})
}

// MarshalJSON encodes w as described for [Waits].
func (w SlowWait) MarshalJSON() ([]byte, error) {
	return json.Marshal(jsonWait{w.json(), notNil(w.Inside), notNil(w.BlockedBy), valid(w.Blocker), w.BehindWriter})
}

// MarshalJSON encodes d as described for [Waits].
func (d Deadlock) MarshalJSON() ([]byte, error) {
	return json.Marshal(jsonDeadlock{d.Possible, notNil(d.Steps)})
}

// MarshalJSON encodes w as an object. Names that aren't valid UTF-8 are escaped as in Go.
func (w Waits) MarshalJSON() ([]byte, error) {
	return json.Marshal(jsonWaits{w.At.UTC(), notNil(w.Deadlocks), notNil(w.Waits), notNil(w.Holds), w.Omitted, w.Full, w.Unreadable})
}
