package replicas

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	shortfallAt = time.Unix(1e9, 0)
	before      = shortfallAt.Add(-time.Millisecond)
	after       = shortfallAt.Add(time.Millisecond)
)

func TestVerdictOfSentinels(t *testing.T) {
	heard := func(addr string, at time.Time) Instance { return Instance{Addr: addr, HeardAt: at} }
	view := func(primary Instance, peers ...Instance) View {
		return View{AskedAt: after, Primary: primary, Peers: peers}
	}
	alive, silent := heard("p", after), heard("p", before)
	a, b, c := heard("a", after), heard("b", after), heard("c", after)
	lostB, lostC := heard("b", before), heard("c", before)
	downC := Instance{Addr: "c", IsDown: true}
	for name, test := range map[string]struct {
		views Views
		want  Verdict
	}{
		"none answers":              {Views{}, Unconfirmed},
		"all have heard":            {Views{"a": view(alive, b, c), "b": view(alive, a, c), "c": view(alive, a, b)}, Confirmed},
		"none has heard since":      {Views{"a": view(silent, b, c), "b": view(silent, a, c), "c": view(silent, a, b)}, Unconfirmed},
		"one is down":               {Views{"a": view(alive, b, downC), "b": view(alive, a, downC)}, Confirmed},
		"one may lead a failover":   {Views{"a": view(alive, b, lostC), "b": view(alive, a, lostC)}, Probable},
		"one attests for the other": {Views{"balancer": view(alive, b, c)}, Probable},
		"a minority":                {Views{"a": view(alive, lostB, lostC)}, Unconfirmed},
		"the majority hasn't heard": {Views{"a": view(alive, b, c), "b": view(silent, a, c), "c": view(silent, a, b)}, Unconfirmed},
		"the only sentinel":         {Views{"a": view(alive)}, Confirmed},
		"a failover has begun": {
			Views{"a": view(alive, b, c), "b": view(alive, a, c), "c": view(Instance{Addr: "p", IsFailingOver: true}, a, b)}, Replaced,
		},
		"one knows a newer primary": {
			Views{"a": view(alive, b, c), "b": view(alive, a, c), "c": {AskedAt: after, Primary: heard("q", after), Epoch: 1}}, Replaced,
		},
		"one still names an older primary": {
			Views{"a": {AskedAt: after, Primary: alive, Epoch: 1, Peers: []Instance{b}}, "b": view(heard("o", before), a)}, Confirmed,
		},
	} {
		require.Equal(t, test.want, test.views.Judge("p", shortfallAt), name)
	}
}

func TestSentinelOfAnotherDeploymentIsNeitherVetoNorWitness(t *testing.T) {
	alive := Instance{Addr: "p", HeardAt: after}
	view := func(primary Instance, peers ...string) View {
		v := View{AskedAt: after, Primary: primary}
		for _, peer := range peers {
			v.Peers = append(v.Peers, Instance{Addr: peer, HeardAt: after})
		}
		return v
	}
	verdict := func(views Views, configured ...string) Verdict {
		views.MuteStrangers("p", configured)
		return views.Judge("p", shortfallAt)
	}
	a, b, other := view(alive, "b", "c"), view(alive, "a", "c"), Instance{Addr: "q"}
	require.Equal(t, Replaced, verdict(Views{"a": a, "b": b, "c": view(other, "a", "b")}))
	require.Equal(t, Replaced, verdict(Views{"a": a, "b": b, "c": view(other, "x")}, "c"))
	require.Equal(t, Confirmed, verdict(Views{"a": a, "b": b, "c": view(other, "x"), "x": view(other, "c")}))
	a.Peers[0].HeardAt = before
	require.Equal(t, Unconfirmed, verdict(Views{"a": a, "c": view(other, "x")}), "a is cut off")
}

func TestOnlyARunIDShowsThatTwoAddressesAreOnePrimary(t *testing.T) {
	for runIDs, want := range map[[2]string]Verdict{{"1", "1"}: Confirmed, {"1", "2"}: Replaced, {"1", ""}: Replaced, {"", ""}: Replaced} {
		views := Views{
			"a": {AskedAt: after, Primary: Instance{Addr: "ip", RunID: runIDs[0], HeardAt: after}, Peers: []Instance{{Addr: "b"}}},
			"b": {AskedAt: after, Primary: Instance{Addr: "host", RunID: runIDs[1], HeardAt: after}, Peers: []Instance{{Addr: "a"}}},
		}
		views.Respell("ip")
		require.Equal(t, want, views.Judge("ip", shortfallAt), runIDs)
	}
}

func TestSentinelThatAwaitsAnAnswerHasNotHeard(t *testing.T) {
	fields := map[string]string{"ip": "::1", "port": "1", "flags": "master", "last-ok-ping-reply": "9", "last-ping-sent": "0"}
	require.Equal(t, Instance{Addr: "[::1]:1", HeardAt: after.Add(-10 * time.Millisecond)}, ParseView(after, fields, nil).Primary)
	fields["last-ping-sent"], fields["flags"] = "9", "s_down,master,failover_in_progress"
	require.Equal(t, Instance{Addr: "[::1]:1", IsDown: true, IsFailingOver: true}, ParseView(after, fields, nil).Primary)
}

func TestVerdictOfACluster(t *testing.T) {
	const skew = time.Hour // of the server's clock
	node := func(flags string, pong time.Time, slots string) string {
		return fmt.Sprintf("id 10.0.0.1:1@2 %s - 0 %d 1 connected %s\n", flags, pong.Add(skew).UnixMilli(), slots)
	}
	self, alive, silent := node("myself,master", before, "0-1"), node("master", after, "2-3"), node("master,fail?", before, "4-5")
	for name, test := range map[string]struct {
		reply string
		want  Verdict
	}{
		"no reply":                     {"", Unconfirmed},
		"a majority has answered":      {self + alive + silent, Confirmed},
		"half have answered":           {self + alive + silent + silent, Unconfirmed},
		"only nodes that have no vote": {self + silent + silent + node("slave", after, "") + node("master", after, "[4-<-id]"), Unconfirmed},
		"it has lost its slots":        {node("myself,slave", before, "") + alive + alive, Replaced},
		"no node reports times":        {"id :1@1 myself,master - 0 0 0 connected 0-1\nid :2@2 master - 0 0 0 connected 2-3\n", Probable},
		"it has just started":          {"id :1@2 myself,master - 0 0 0 connected 0-1\nid :3@4 master - 0 0 1 connected 2-3\n", Unconfirmed},
		"it is the only primary":       {self + node("slave", after, ""), Probable},
	} {
		askedAt := after.Add(time.Second)
		require.Equal(t, test.want, ParseNodes(test.reply, askedAt, askedAt.Add(skew)).Judge(shortfallAt), name)
	}
}
