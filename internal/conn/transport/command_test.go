package transport

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Tracing hooks print arguments, and an exporter drops a whole batch of spans if one isn't UTF-8.
func TestArgumentsPrintAsShortText(t *testing.T) {
	t.Parallel()
	call := script.NewCall(echo, []string{"key"}, "\xff\x00", 42, "\xfe", strings.Repeat("語", 1000))
	args := new(Transport).commandOf(t.Context(), &call, echo.Text(false), byHash).Args()

	require.Equal(t, "key", args[firstKeyArg])
	require.Equal(t, "[ff00 42 fe "+strings.Repeat("語", 256/3)+"]", fmt.Sprint(args[firstKeyArg+1:]))
}

// Datadog's hook panics without that space.
func TestCommandWithoutArgumentsPrintsWithASpace(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2)
	rdb, source := cluster.Client(t), cluster.Nodes()[0].Client(t)
	target := cluster.Nodes()[1].Addr()
	_, first := transportOn(t, rdb, Config{}).redirection(t.Context(), &server{node: source}, reply("ASK 1 "+target))

	require.Equal(t, "asking: ", first[0].String())
	require.Equal(t, "ping: ", newCommand(t.Context(), "ping").String())
}

// The count relies on when go-redis calls a command's methods, so this test also runs on its newest version.
func TestRunsAreCounted(t *testing.T) {
	t.Parallel()
	srv, busy := redistest.Start(t), faultproxy.Refusal("BUSY Redis is busy running a script")
	for name, tc := range map[string]struct {
		first       faultproxy.Action
		thenRefused string // the command that is refused in the hook's retry
		runs        int
	}{
		"answered":                       {faultproxy.Pass, "", 1},
		"refused":                        {busy, "", 0},
		"lost, and answered":             {faultproxy.CloseAfterForward, "", 2},
		"lost, and refused":              {faultproxy.CloseAfterForward, "eval", 1},
		"lost, and the handshake failed": {faultproxy.CloseAfterForward, "select", 1},
	} {
		for _, how := range []string{"alone", "in a pipeline"} {
			t.Run(name+" "+how, func(t *testing.T) {
				p := faultproxy.New(t, srv.Addr())
				p.Add(faultproxy.Rule{Match: faultproxy.Cmd("eval"), Times: 1, Do: tc.first})
				rdb := srv.Client(t, func(o *redis.Options) { o.Addr, o.DB = p.Addr(), 1 })
				rdb.AddHook(redistest.RetryHook{BeforeRetry: sync.OnceFunc(func() {
					if tc.thenRefused != "" {
						p.Add(faultproxy.Rule{Match: faultproxy.Cmd(tc.thenRefused), Do: busy})
					}
				})})
				call := script.NewCall(echo, []string{"key"}, "text")
				cmd := new(Transport).commandOf(t.Context(), &call, echo.Text(false), bySource)
				require.Contains(t, cmd.String(), "key text", "a hook can print it")
				if how == "alone" {
					cmd.SetErr(rdb.Process(t.Context(), cmd))
				} else {
					exec(t.Context(), rdb.Pipeline(), []redis.Cmder{cmd})
				}
				require.Equal(t, tc.runs, cmd.possibleRuns(), "after %v", cmd.Err())
			})
		}
	}
}
