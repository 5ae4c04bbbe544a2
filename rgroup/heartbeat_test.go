package rgroup

import (
	"encoding/json"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestHeartbeatIsSafeToRepeat(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	heartbeat := redis.NewScript(script.Read(lua, "roster.lua", "admission.lua", "heartbeat.lua"))
	run := func(client string, seq int, list, shards, basis, plan string) *redis.Cmd {
		return heartbeat.Run(t.Context(), rdb, []string{"g"}, "", client, seq, redistest.Never.Milliseconds(), list, shards, basis, "", "id of "+plan, plan, "g", `"`+client+`"`)
	}
	members := redis.NewScript(script.Read(lua, "roster.lua", "members.lua"))
	for _, step := range []struct {
		why                       string
		client                    string
		seq                       int
		list, shards, basis, plan string
		roster, stored            string
	}{
		{"a joins", "a", 1, "x", `["s"]`, "", "", "a x", ""},
		{"a proposes", "a", 2, "x", "", "a x", "first", "a x", "first"},
		{"the first proposal counts", "a", 2, "x", "", "a x", "other", "a x", "first"},
		{"a plan for an old roster", "b", 1, "y", `["t"]`, "a x", "old", "a x b y", "first"},
		{"b leaves", "b", 2, "-", "", "", "", "a x", "first"},
		{"its join arrives again", "b", 1, "y", `["t"]`, "", "", "a x", "first"},
	} {
		require.NoError(t, run(step.client, step.seq, step.list, step.shards, step.basis, step.plan).Err(), step.why)
		reply, err := members.Run(t.Context(), rdb, []string{"g"}, "").Slice()
		require.NoError(t, err, step.why)
		require.Equal(t, []any{step.roster, step.stored}, []any{reply[1], reply[3]}, step.why)
	}
	require.Equal(t, int64(0), run("c", 1, "y", "", "", "").Val(), "the list of b is gone")
	require.Positive(t, rdb.PTTL(t.Context(), "g").Val())
}

func TestHeartbeatReturnsOnlyTheCallersShare(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	heartbeat := redis.NewScript(script.Read(lua, "roster.lua", "admission.lua", "heartbeat.lua"))
	shareOf := func(client string, stored []byte) plan {
		quoted, err := json.Marshal(client)
		require.NoError(t, err)
		require.NoError(t, rdb.HSet(t.Context(), "g", "plan_id", "id", "plan", stored).Err())
		fields, err := heartbeat.Run(t.Context(), rdb, []string{"g"}, "", client, 1, redistest.Never.Milliseconds(), "x", "[]", "", "", "", "", "g", quoted).Slice()
		require.NoError(t, err)
		share, err := parsePlan(reply(fields).text(3))
		require.NoError(t, err)
		return share
	}
	whole := plan{"<a>": {"\n\"b\":", "],"}, "b": nil, "bb": {"x"}}
	inLines, err := whole.encode()
	require.NoError(t, err)
	for client, shards := range whole {
		require.Equal(t, plan{client: shards}, shareOf(client, inLines))
	}
	require.Empty(t, shareOf("c", inLines))

	compact, err := json.Marshal(whole) // as format 3 stores it
	require.NoError(t, err)
	require.Equal(t, whole, shareOf("b", compact))
}
