package rquota_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// Times of the scripts, in microseconds.
const (
	hour   = int64(time.Hour / time.Microsecond)
	period = int64(decade / time.Microsecond)
	tenth  = period / 10 // in which rate refills 1
)

const key = "{q}"

func rate(cost int64) []any   { return []any{"r", 10, period, 10, cost} }
func window(cost int64) []any { return []any{"w", 10, period, 0, cost} }

// usage is the part of the value for one limit.
func usage(name string, used, at, ends int64) string {
	return fmt.Sprintf(" %s %d.0 %d %d", name, used, at, ends)
}

// describe returns the hours of pause and the rounded usages in the key, which must expire.
func describe(t *testing.T, rdb *redis.Client, now int64) string {
	t.Helper()
	fields := strings.Fields(rdb.Get(t.Context(), key).Val())
	if len(fields) == 0 {
		return ""
	}
	require.Positive(t, rdb.PTTL(t.Context(), key).Val())
	number := func(text string) float64 {
		n, err := strconv.ParseFloat(text, 64)
		require.NoError(t, err)
		return n
	}
	var parts []string
	if fields[1] != "0" {
		parts = append(parts, fmt.Sprintf("paused=%.0f", (number(fields[1])-float64(now))/float64(hour)))
	}
	for limit := range slices.Chunk(fields[2:], 4) {
		parts = append(parts, fmt.Sprintf("%s=%.0f", limit[0], number(limit[1])))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func TestScriptsAndTheirDuplicates(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	now := rdb.Time(t.Context()).Val().UnixMicro()
	windowEnd := now - now%period + period
	r := func(used int64) string { return usage("r", used, now, now+used*tenth) }
	w := func(used int64) string { return usage("w", used, now, windowEnd) }
	paused := func(hours int64) string { return fmt.Sprint("quota ", now+hours*hour) }

	type call struct {
		script string
		args   []any
	}
	charge := func(maxWait, reserved int64, limits ...[]any) call {
		return call{"charge.lua", append([]any{maxWait, reserved, hour}, slices.Concat(limits...)...)}
	}
	settleBy := func(deadline, chargedAt int64, limits ...[]any) call {
		return call{"settle.lua", append([]any{1, 60_000, deadline / 1000, 1 + 5*len(limits), "settle", chargedAt}, slices.Concat(limits...)...)}
	}
	settle := func(chargedAt int64, limits ...[]any) call { return settleBy(now+hour, chargedAt, limits...) }
	pause := func(hours int64) call { return call{"pause.lua", []any{hours * hour}} }

	const refused, charged, confirmed, postponed = "0", "1", "2", "3"
	for _, c := range []struct {
		name, before  string
		call          call
		first, second string // the outcome, and what the key holds afterwards
	}{
		{"new", "", charge(0, 0, rate(4), window(3)), charged + " r=4 w=3", charged + " r=8 w=6"},
		{"last room", "quota 0" + r(6) + w(1), charge(0, 0, rate(4), window(1)), charged + " r=10 w=2", refused + " r=10 w=2"},
		{"one limit is full", "quota 0" + r(1) + w(10), charge(0, 0, rate(1), window(1)), refused + " r=1 w=10", refused + " r=1 w=10"},
		{"reserve", "quota 0" + r(10), charge(tenth+hour, 0, rate(1)), charged + " r=10", refused + " r=10"},
		{"behind a waiter", "quota 0" + usage("r", 1, now+hour, now+tenth), charge(0, 0, rate(1)), refused + " r=1", refused + " r=1"},
		{"distant window", "quota 0" + w(10), charge(2*period, 0, window(1)), postponed + " w=10", postponed + " w=10"},
		{"other limits stay", "quota 0" + w(5) + usage("old", 5, 1, 2), charge(0, 0, rate(1)), charged + " r=1 w=5", charged + " r=2 w=5"},
		{"paused", paused(2), charge(hour, 0, rate(1)), refused + " paused=2", refused + " paused=2"},
		{"confirm", "quota 0" + r(3), charge(0, now, rate(3)), confirmed + " r=3", confirmed + " r=3"},
		{"confirm late", "quota 0" + r(3), charge(0, now-2*hour, rate(3)), charged + " r=6", charged + " r=9"},
		{"confirm in a pause", paused(2) + r(3), charge(3*hour, now, rate(3)), charged + " paused=2 r=6", charged + " paused=2 r=9"},
		{"confirm after a pause", paused(2) + r(3), charge(0, now+3*hour, rate(3)), confirmed + " paused=2 r=3", confirmed + " paused=2 r=3"},
		{"confirm after the window", "", charge(0, now-hour/2, rate(1), []any{"w", 10, hour / 60, 0, 0}), charged + " r=1 w=0", charged + " r=2 w=0"},

		{"pause", "", pause(2), "1 paused=2", "1 paused=2"},
		{"longer pause", paused(1) + r(3), pause(2), "1 paused=2 r=3", "1 paused=2 r=3"},
		{"shorter pause", paused(3), pause(2), "1 paused=3", "1 paused=3"},

		{"refund", "quota 0" + r(8) + w(8), settle(now, rate(-3), window(-2)), "1 r=5 w=6", "1 r=5 w=6"},
		{"refund beyond the burst", paused(1) + r(2), settle(now, rate(-5)), "1 paused=1 r=0", "1 paused=1 r=0"},
		{"refund to an earlier window", "quota 0" + w(8), settle(now-period, window(-2)), "1 w=8", "1 w=8"},
		{"refund with a later window reserved", "quota 0" + usage("w", 8, windowEnd, windowEnd+period), settle(now, window(-2)), "1 w=8", "1 w=8"},
		{"extra charge", "quota 0" + r(8), settle(now-period, rate(7), window(2)), "1 r=15 w=2", "1 r=15 w=2"},
		{"refund after its deadline", "quota 0" + r(8), settleBy(now-hour, now, rate(-3)), "late r=8", "late r=8"},
	} {
		require.NoError(t, rdb.FlushDB(t.Context()).Err())
		if c.before != "" {
			require.NoError(t, rdb.Set(t.Context(), key, c.before, time.Hour).Err())
		}
		for _, want := range []string{c.first, c.second} {
			reply, err := rdb.Eval(t.Context(), scripttest.Texts(c.call.script)[0], []string{key, key + ":record"}, c.call.args...).Result()
			require.NoError(t, err, c.name)
			switch c.call.script {
			case "charge.lua":
				reply = reply.([]any)[0]
			case "settle.lua":
				reply = reply.([]any)[2]
			}
			require.Equal(t, want, fmt.Sprintf("%v %s", reply, describe(t, rdb, now)), c.name)
		}
	}
}
