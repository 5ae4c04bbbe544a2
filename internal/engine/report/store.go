package report

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

//go:embed *.lua
var lua embed.FS

var (
	writeScript = script.Load(lua, "report.lua")
	readScript  = script.Load(lua, "reports.lua")
)

// maxFetched bounds the bytes that a client reads with each write.
const maxFetched = 256 << 10

// The flags in the reply of report.lua.
const (
	flagMayRead = 1 << iota
	flagWaitsLeftOut
	flagHoldsLeftOut
)

var errFull = errors.New("too many clients are reporting waits inside holds, so a deadlock of this one may go unnoticed")

// fetch selects the parts of other reports that a write returns.
type fetch string

const (
	fetchNone   fetch = ""
	fetchWaits  fetch = "waits"
	fetchQueued fetch = "queued" // and the waits
	fetchAll    fetch = "all"
)

// request is the arguments of report.lua.
type request struct {
	key          string
	seq          uint64
	waits, holds string
	fetch        fetch
	first        string
	priority     priority
}

// View is the reports that one command returned.
type View struct {
	Now        int64     // by the server's clock, in Unix milliseconds
	Reports    []*Report // ordered by client
	Unreadable int       // fields that are no part of a report
	readDenied bool

	waitsLeftOut, holdsLeftOut bool // of the report that was sent, for lack of room
}

func (req request) call(client string) script.Call {
	return script.NewCall(writeScript, []string{req.key},
		client, req.seq, lifetime.Milliseconds(), req.waits, req.holds, string(req.fetch), req.first, maxFetched, int(req.priority))
}

// exchange makes one attempt to replace the client's report, and returns those of others.
func (r *Reporter) exchange(ctx context.Context, req request) (View, error) {
	reply := r.cfg.Runner.Once(ctx, req.call(r.cfg.Client))
	if reply.Err != nil {
		return View{}, reply.Err
	}
	view := Parse(reply)
	r.cfg.Runner.Clocks.Observe(req.key, view.Now, reply.SentAt, time.Now())
	return view, nil
}

// ReadCall returns the call that reads all reports. Pass its reply to Parse.
func ReadCall(key string) script.Call { return script.NewCall(readScript, []string{key}).ReadOnly() }

// Parse decodes the reply of either script. It skips expired reports.
func Parse(reply script.Reply) (v View) {
	values, _ := reply.Val.([]any)
	if len(values) < 2 {
		return View{Unreadable: 1}
	}
	v.Now, _ = values[0].(int64)
	flags, _ := values[1].(int64)
	v.readDenied = flags&flagMayRead == 0
	v.waitsLeftOut = flags&flagWaitsLeftOut != 0
	v.holdsLeftOut = flags&flagHoldsLeftOut != 0
	byClient := make(map[string]*Report)
	for rest := values[2:]; len(rest) >= 2; rest = rest[2:] {
		field, _ := rest[0].(string)
		value, _ := rest[1].(string)
		var r Report
		var name string
		var size int
		_, err := fmt.Sscanf(field, "report %s %d %d %d %s", &name, &r.WrittenAt, &r.Seq, &size, &r.Client)
		switch {
		case err != nil || json.Unmarshal([]byte(value), &r.part) != nil:
			v.Unreadable++
		case max(v.Now-r.WrittenAt, r.WrittenAt-v.Now) > lifetime.Milliseconds():
		case byClient[r.Client] != nil:
			byClient[r.Client].merge(r.part)
		default:
			byClient[r.Client] = &r
			v.Reports = append(v.Reports, &r)
		}
	}
	for _, r := range v.Reports {
		r.setKindOfEnsure()
	}
	slices.SortFunc(v.Reports, func(a, b *Report) int { return strings.Compare(a.Client, b.Client) })
	return v
}

// ClientOf returns the client ID in a holder ID.
func ClientOf(holderID string) string {
	client, _, _ := strings.Cut(strings.TrimPrefix(holderID, "done."), ":")
	return client
}
