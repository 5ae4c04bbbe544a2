package transport

import (
	"io"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Only a reply about the command itself shows that it is unsupported.
func TestUnsupported(t *testing.T) {
	for err, want := range map[error]bool{
		reply("ERR Unknown subcommand or wrong number of arguments for 'SHARDNUMSUB'"):       true,
		reply("ERR unknown command 'pubsub'"):                                                true,
		reply("ERR unsupported command"):                                                     true,
		reply("NOPERM this user has no permissions to run the 'pubsub|shardnumsub' command"): true,
		reply("NOPERM this user has no permissions to run the 'cluster|slots' command"):      false,
		reply("WRONGPASS invalid username-password pair or user is disabled."):               false,
		reply("NOAUTH Authentication required."):                                             false,
		reply("OOM command not allowed when used memory > 'maxmemory'."):                     false,
		reply("ERR This instance has cluster support disabled"):                              false,
		reply("LOADING Redis is loading the dataset in memory"):                              false,
		reply("upstream failure"):                                                            false,
		io.EOF:                                                                               false,
		nil:                                                                                  false,
	} {
		require.Equal(t, want, Unsupported(err, "pubsub"), "%v", err)
	}
}

func TestOnlyAReplyThatNamesPingBelongsToIt(t *testing.T) {
	for text, want := range map[string]bool{
		"NOPERM this user has no permissions to run the 'ping' command or its subcommand": true,
		"NOPERM User u has no permissions to run the 'ping' command":                      true,
		"ERR unknown command `ping`, with args beginning with: ":                          true,
		"ERR unknown command 'PING'":                                                      true,
		"ERR PING is disabled":                                                            true,
		"ERR unknown command":                                                             false,
		"ERR unknown command 'subscribe', with args beginning with: 'ping' command":       false,
		"NOPERM User ping has no permissions to access the 'ping' channel":                false,
	} {
		require.Equal(t, want, IsRefusedPing(reply(text)), text)
	}
}

// A refusal in an unknown wording turns sharding off only if scripts succeed in between.
func TestProbeRefusedInAnUnknownWording(t *testing.T) {
	r, refusal := &Transport{}, reply("ERR no")
	for range 2 * maxRefusedProbes {
		require.False(t, r.countRefusedProbe(refusal) >= maxRefusedProbes, "the server may be down")
	}
	for i := 1; i <= maxRefusedProbes; i++ {
		r.recovered()
		require.Equal(t, i == maxRefusedProbes, r.countRefusedProbe(refusal) >= maxRefusedProbes)
	}
}

func TestCommandRefusedInsideAScriptIsNamed(t *testing.T) {
	call := script.NewCall(script.New("x.lua", "local a\nlocal t = redis.call('TIME')"), []string{"k"})
	for _, text := range []string{
		"ERR Unknown Redis command called from script script: 52d5, on @user_script:2.",
		"ERR This Redis command is not allowed from script script: 52d5, on @user_script:2.",
		"ERR running script (call to f_52d5): user_script:2: unknown command",
	} {
		require.ErrorContains(t, explain(&call, Named("evalsha", reply(text))), "(x.lua, line 2: TIME)")
	}
	for _, err := range []error{nil, redis.Nil, io.EOF, reply("WRONGPASS no"), reply("ERR unknown command 'get'")} {
		require.Equal(t, err, Named("get", err))
	}
}
