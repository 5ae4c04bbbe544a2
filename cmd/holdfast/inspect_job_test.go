package main

import (
	"testing"

	"github.com/stretchr/testify/require"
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
