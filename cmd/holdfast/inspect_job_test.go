package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/feature/job"
)

func TestStatusOfAFreeJob(t *testing.T) {
	t.Parallel()
	name := lockName(t)
	const record = `1 1 1000000000000000000 1000000060000000000 1 1000000120000000000 1000000180000000000 1 1000000060000000000 0 ""`
	const last, failed, next = "2001-09-09T01:46:40Z", "2001-09-09T01:47:40Z", "2001-09-09T01:48:40Z"
	require.NoError(t, rdb(t).Set(t.Context(), name+":holdfast:{"+name+"}:job", record, 0).Err())
	output := func(wantCode int, args ...string) string {
		code, stdout, stderr := holdfastCall(t, append(args, name)...)
		require.Equal(t, wantCode, code, stderr)
		return stdout
	}
	require.Empty(t, output(exitFailed, "unlock", "--force"))
	require.Empty(t, output(0, "ls", "--held"))
	require.Empty(t, output(0, "ls", "--stuck"))
	require.Contains(t, output(0, "ls"), "job, OVERDUE since "+next+", FAILING since "+failed+", last success "+last+", next due "+next)
	require.Regexp(t, `kind +free\nOVERDUE since +`+next+`, \S+ ago\nFAILING since +`+failed+`.*\nlast success +`+last+`.*\nnext due +`+next, output(0, "inspect"))
	for _, command := range []string{"inspect", "ls"} {
		require.Regexp(t, `"kind":"free".*"job":{"lastSuccess":"`+last+`","nextDue":"`+next+`","failingSince":"`+failed+`","overdueSince":"`+next+`"}`, output(0, command, "--json"))
	}
}

func TestLsListsBrokenJobsFirst(t *testing.T) {
	t.Parallel()
	const past, future int64 = 1e18, 9e18
	prefix := lockName(t) + ":"
	for key, value := range map[string]string{
		prefix + "a-counter":                "1",
		job.RecordKey(prefix + "b-fine"):    fmt.Sprint(1, 1, past, future, 0),
		job.RecordKey(prefix + "c-failing"): fmt.Sprint(1, 1, 0, past, 1),
		job.RecordKey(prefix + "d-overdue"): fmt.Sprint(1, 1, 0, past, 0),
	} {
		require.NoError(t, rdb(t).Set(t.Context(), key, value, 0).Err())
	}
	code, stdout, stderr := holdfastCall(t, "ls", "--jobs", "--prefix", prefix)
	require.Zero(t, code, stderr)
	require.Regexp(t, `^NAME.*\nd-overdue .*\nc-failing .*\nb-fine .*\n$`, stdout)
	_, stdout, _ = holdfastCall(t, "ls", "--jobs", "--json", "--prefix", prefix)
	require.Regexp(t, `^.*"d-overdue".*\n.*"c-failing".*\n.*"b-fine".*\n$`, stdout)

	_, stdout, stderr = holdfastCall(t, "ls", "--jobs", "--prefix", prefix, "a*")
	require.Empty(t, stdout)
	require.Contains(t, stderr, "no scheduled job matches '"+prefix+"a*'")
}

func TestLsTreatsARunAsOldButNotItsStandbysAsWaiters(t *testing.T) {
	t.Parallel()
	heldAs := func(kind string) holdfast.Info {
		call := inspect.Call{Kind: kind, Count: 1, Age: 68 * time.Second, Expected: true}
		return holdfast.Info{LongHolds: []holdfast.LongHold{{Call: call}}, SlowWaits: []holdfast.SlowWait{{Call: call}}, QueuedClients: 2}
	}
	run, leader := heldAs("lock"), heldAs("fenced")
	run.Job = new(inspect.Job)
	require.True(t, (&lsCmd{Longer: time.Minute}).selects(run))
	require.False(t, (&lsCmd{Longer: 2 * time.Minute}).selects(run))
	require.False(t, (&lsCmd{Longer: time.Minute, Stuck: true}).selects(run))
	require.False(t, (&lsCmd{Longer: time.Minute}).selects(leader))
	require.Positive(t, lsOrder("waiting").compare(run, holdfast.Info{Name: "z", QueuedClients: 1}))
}

func TestInspectNamesTheKeyThatIsMissing(t *testing.T) {
	t.Parallel()
	name := lockName(t)
	code, stdout, stderr := holdfastCall(t, "inspect", name)
	require.Zero(t, code)
	require.Contains(t, stdout, "free")
	require.Contains(t, stderr, "no lock or job has the key '"+name+"'; if the service uses WithPrefix, pass --prefix")
	_, _, stderr = holdfastCall(t, "inspect", "--prefix", "wrong:", name)
	require.Contains(t, stderr, "no lock or job has the key 'wrong:"+name+"'; check that --prefix is the service's WithPrefix")
}
