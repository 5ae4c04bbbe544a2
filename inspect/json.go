package inspect

import (
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"
)

// text escapes s like a Go string literal without the quotes, so that it prints on one line.
func text(s string) string {
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

// The JSON form of an Info. Times are in RFC 3339 and durations in whole milliseconds.
type (
	jsonInfo struct {
		Name string `json:"name"`
		// NameBytes is set if the name isn't valid UTF-8.
		NameBytes  []byte       `json:"nameBase64,omitempty"`
		Key        string       `json:"key,omitempty"` // if it differs from the name
		Kind       Kind         `json:"kind"`
		Type       string       `json:"type"`
		Held       bool         `json:"held"`
		At         time.Time    `json:"at"`
		TTL        *int64       `json:"ttlMs,omitempty"` // -1: no expiry
		Mode       string       `json:"mode,omitempty"`
		Holders    []jsonHolder `json:"holders,omitempty"`
		HolderNum  int          `json:"holderCount,omitempty"`
		Token      int64        `json:"token,omitempty"`
		Queue      []jsonWaiter `json:"queue,omitempty"`
		QueueLen   int          `json:"queueLength,omitempty"`
		Queued     int          `json:"queuedClients,omitempty"`
		Writers    []jsonWaiter `json:"waitingWriters,omitempty"`
		Readers    []jsonWaiter `json:"waitingReaders,omitempty"`
		Value      *int64       `json:"value,omitempty"`
		Permits    []jsonPermit `json:"permits,omitempty"`
		PermitNum  int          `json:"permitCount,omitempty"`
		Rate       *jsonRate    `json:"rate,omitempty"`
		Usage      []jsonUsage  `json:"usage,omitempty"`
		Paused     *time.Time   `json:"pausedUntil,omitempty"`
		Job        *jsonJob     `json:"job,omitempty"`
		Listeners  int64        `json:"listeners"`
		LongHolds  []LongHold   `json:"longHolds,omitempty"`
		SlowWaits  []SlowWait   `json:"slowWaits,omitempty"`
		Deadlocks  []Deadlock   `json:"deadlocks,omitempty"`
		AgeUnknown bool         `json:"ageUnknown,omitempty"`
		ReportsErr string       `json:"reportsError,omitempty"`
	}
	jsonHolder struct {
		Owner string `json:"owner"`
		Label string `json:"label,omitempty"`
		Count int64  `json:"count"`
		Mode  string `json:"mode,omitempty"`
		Done  bool   `json:"done,omitempty"`
		TTL   int64  `json:"ttlMs"`
		Age   int64  `json:"ageMs,omitempty"`
		Where string `json:"where,omitempty"`
	}
	jsonWaiter struct {
		Owner string     `json:"owner"`
		Label string     `json:"label,omitempty"`
		Until *time.Time `json:"until,omitempty"`
		Alive bool       `json:"alive"`
	}
	jsonPermit struct {
		ID      string     `json:"id"`
		Expires *time.Time `json:"expires,omitempty"` // absent: never
		Label   string     `json:"label,omitempty"`
	}
	jsonUsage struct {
		Limit    string    `json:"limit"`
		Used     float64   `json:"used"`
		At       time.Time `json:"at"`
		Resets   time.Time `json:"resets"`
		Capacity int64     `json:"capacity,omitempty"`
	}
	jsonJob struct {
		LastSuccess  time.Time `json:"lastSuccess,omitzero"`
		NextDue      time.Time `json:"nextDue,omitzero"`
		FailingSince time.Time `json:"failingSince,omitzero"`
		OverdueSince time.Time `json:"overdueSince,omitzero"`
	}
	jsonRate struct {
		Permits   int64  `json:"permits"`
		Interval  int64  `json:"intervalMs"`
		PerClient bool   `json:"perClient"`
		KeepAlive int64  `json:"keepAliveMs,omitempty"`
		Available *int64 `json:"available,omitempty"`
	}
)

// MarshalJSON encodes i as an object, with times in RFC 3339 and durations in milliseconds. Names and owners that
// aren't valid UTF-8 are escaped as in Go. The field nameBase64 then has the exact bytes of the name.
//
// A semaphore that is used only with WithLimit has no "value". Read "permitCount", its number of acquired permits.
func (i Info) MarshalJSON() ([]byte, error) {
	j := jsonInfo{
		Name:      i.Name,
		Kind:      i.Kind,
		Type:      i.Type,
		Held:      i.Held(),
		At:        i.At.UTC(),
		Mode:      i.Mode,
		HolderNum: i.HolderCount,
		Token:     i.Token,
		Queue:     jsonWaiters(i.Queue),
		QueueLen:  i.QueueLen,
		Queued:    i.QueuedClients,
		Writers:   jsonWaiters(i.Writers),
		Readers:   jsonWaiters(i.Readers),
		PermitNum: i.PermitCount,
		Paused:    optionalTime(i.PausedUntil),
		Listeners: i.Listeners,
		LongHolds: i.LongHolds,
		SlowWaits: i.SlowWaits,
		Deadlocks: i.Deadlocks,
	}
	j.AgeUnknown = i.AgeUnknown()
	if i.ReportsErr != nil {
		j.ReportsErr = i.ReportsErr.Error()
	}
	if !utf8.ValidString(i.Name) {
		j.Name, j.NameBytes = text(i.Name), []byte(i.Name)
	}
	if i.Key != i.Name {
		j.Key = valid(i.Key)
	}
	if i.TTL != 0 {
		j.TTL = new(millis(i.TTL))
	}
	for _, h := range i.Holders {
		long, _ := i.HoldOf(h.Owner)
		j.Holders = append(j.Holders, jsonHolder{
			Owner: valid(h.Owner),
			Label: valid(h.Label()),
			Count: h.Count,
			Mode:  h.Mode,
			Done:  h.Done,
			TTL:   millis(h.TTL),
			Age:   long.Age.Milliseconds(),
			Where: long.Where,
		})
	}
	if i.hasCount() {
		j.Value = &i.Value
	}
	for _, u := range i.Usage {
		j.Usage = append(j.Usage, jsonUsage{u.Limit, u.Used, u.At.UTC(), u.Resets.UTC(), u.Capacity})
	}
	for _, p := range i.Permits {
		long, _ := i.HoldOf(p.ID)
		j.Permits = append(j.Permits, jsonPermit{p.ID, optionalTime(p.Expires), valid(long.Label())})
	}
	if r := i.Rate; r != nil {
		j.Rate = &jsonRate{
			Permits:   r.Permits,
			Interval:  r.Interval.Milliseconds(),
			PerClient: r.PerClient,
			KeepAlive: r.KeepAlive.Milliseconds(),
		}
		if r.Available >= 0 {
			j.Rate.Available = &r.Available
		}
	}
	if s := i.Job; s != nil {
		j.Job = &jsonJob{s.LastSuccess.UTC(), s.NextDue.UTC(), s.FailingSince.UTC(), s.OverdueSince.UTC()}
	}
	return json.Marshal(j)
}

func jsonWaiters(ws []Waiter) (js []jsonWaiter) {
	for _, w := range ws {
		js = append(js, jsonWaiter{valid(w.Owner), valid(w.Label()), optionalTime(w.Until), w.Alive})
	}
	return js
}

// valid returns s, escaped if it isn't valid UTF-8.
func valid(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return text(s)
}

func optionalTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// millis returns d in whole milliseconds, or -1 for no expiry.
func millis(d time.Duration) int64 {
	if d < 0 {
		return -1
	}
	return d.Milliseconds()
}
