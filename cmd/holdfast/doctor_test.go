package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestDoctorPrintsOneLinePerCheck(t *testing.T) {
	t.Parallel()
	code, stdout, stderr := inProcess(nil, "doctor", "--redis", redistest.For(t).URL()+unhurried)
	require.Zero(t, code, stdout+stderr)
	require.Empty(t, stderr)
	lines := strings.Split(stdout, "\n")
	for i, name := range strings.Fields("connection tls version topology rights eviction persistence replicas pubsub round-trip") {
		require.Regexp(t, `^(ok|warning) +`+name+` +\S`, lines[i])
	}
	require.Regexp(t, `\nCHECK +WHAT TO DO\npersistence +set appendonly yes`, stdout)
	require.True(t, strings.HasSuffix(stdout, "\nLocks will work.\n"), stdout)

	code, _, _ = inProcess(nil, "doctor", "--strict", "--redis", redistest.For(t).URL()+unhurried)
	require.Equal(t, exitFailed, code, "the test server has no persistence")
	for _, flag := range []string{"--replicas=-1", "--prefix={"} {
		code, _, _ = inProcess(nil, "doctor", flag, "--redis", redistest.For(t).URL()+unhurried)
		require.Equal(t, exitUsage, code, flag)
	}
}

func TestDoctorExitCodeAndJSON(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const secret = "pa55word"
	srv := redistest.Start(t)
	require.NoError(t, srv.Client(t).Do(t.Context(), "acl", "setuser", "app", "on", ">"+secret, "~app:*", "&*", "+@all").Err())
	url := "--redis=redis://app:" + secret + "@" + srv.Addr() + unhurried
	replica := srv.StartReplica(t, "--replica-read-only", "no")
	for name, tc := range map[string]struct {
		args   []string
		code   int
		failed holdfast.CheckName
	}{
		"allowed prefix": {[]string{url, "--prefix=app:"}, 0, ""},
		"other prefix":   {[]string{url}, exitDenied, "rights"},
		"wrong password": {[]string{strings.Replace(url, secret, secret+"x", 1)}, exitDenied, "connection"},
		"few replicas":   {[]string{url, "--prefix=app:", "--replicas=2"}, exitFailed, "replicas"},
		"a replica":      {[]string{"--redis=" + replica.URL() + unhurried}, exitUnavailable, "topology"},
	} {
		t.Run(name, func(t *testing.T) {
			code, stdout, stderr := inProcess(nil, append([]string{"doctor", "--json"}, tc.args...)...)
			require.Equal(t, tc.code, code, stdout+stderr)
			require.NotContains(t, stdout+stderr, secret)
			var d diagnosis
			require.NoError(t, json.Unmarshal([]byte(stdout), &d))
			require.Equal(t, tc.code == 0, d.OK)
			require.Len(t, d.Checks, 10)
			if tc.failed != "" {
				failed := d.first(holdfast.CheckFailed)
				require.Equal(t, tc.failed, failed.Name)
				require.NotEmpty(t, failed.Advice)
			}
		})
	}
}

func TestCommandsSayThatRedisIsSlow(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.New(t, redistest.For(t).Addr())
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("hello"), Times: 1, Do: faultproxy.Delay(usualTimeout / 8)})
	code, _, stderr := inProcess(nil, "waits", "--redis", "redis://"+proxy.Addr()+unhurried)
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "Redis is slow: a reply takes")
}

// The user may not run WAIT, so only a client that waits for no replica gets a lock.
func TestFlagWithoutReplicas(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	srv := redistest.Start(t)
	srv.StartReplica(t)
	require.NoError(t, srv.Client(t).Do(t.Context(), "acl", "setuser", "default", "-wait").Err())
	for command, args := range map[string][]string{"doctor": nil, "run": {"n", "--", "true"}} {
		for want, flags := range map[int][]string{exitDenied: nil, 0: {"--without-replicas"}} {
			code, stdout, stderr := inProcess(nil, slices.Concat([]string{"--redis", srv.URL() + unhurried, command}, flags, args)...)
			require.Equal(t, want, code, stdout+stderr)
		}
	}
}
