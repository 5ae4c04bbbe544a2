package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestLs(t *testing.T) {
	t.Parallel()
	r := rdb(t)
	binary := lockName(t) + ":\xff\n\x1b"
	hold, err := clienttest.Connect(t).Lock(lockName(t) + ":held").Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, r.HSet(t.Context(), binary, "c:1", 1).Err())
	require.NoError(t, r.Set(t.Context(), "redisson_lock_token:{"+lockName(t)+":fenced}", 7, 0).Err())
	require.NoError(t, r.Set(t.Context(), lockName(t)+":cache", "hello", 0).Err())

	code, stdout, stderr := holdfastCall(t, "ls", lockName(t)+":*")
	require.Zero(t, code, stderr)
	require.Empty(t, stderr)
	lines := strings.Split(strings.TrimSuffix(stdout, "\n"), "\n")
	require.Len(t, lines, 3, stdout)
	require.Regexp(t, `^NAME +KIND +STATE$`, lines[0])
	require.Regexp(t, `held by \S+@\S+, (age \S+, taken at \S+, )?expires in `, stdout, "a hold is reported after a second")
	require.NotContains(t, stdout, hold.Owner(), "its label is enough")
	require.Contains(t, stdout, lockName(t)+`:\xff\n\x1b`)
	require.NotContains(t, stdout, "\x1b")

	code, stdout, _ = holdfastCall(t, "ls", lockName(t)+":*", "--json", "--all")
	require.Zero(t, code)
	kinds := make(map[string]string)
	for line := range strings.Lines(stdout) {
		var one struct {
			Name, Kind string
			NameBase64 []byte
			Held       bool
		}
		require.NoError(t, json.Unmarshal([]byte(line), &one))
		if one.NameBase64 != nil {
			one.Name = string(one.NameBase64)
		}
		kinds[one.Name] = one.Kind
	}
	require.Equal(t, map[string]string{lockName(t) + ":held": "lock", binary: "lock", lockName(t) + ":fenced": "fenced lock"}, kinds)
	require.NoError(t, hold.Unlock(t.Context()))

	code, stdout, _ = holdfastCall(t, "ls", "no-such-name-*")
	require.Zero(t, code)
	require.Empty(t, stdout)
}

func TestLsFiltersAndSorts(t *testing.T) {
	t.Parallel()
	r := rdb(t)
	prefix := lockName(t) + ":"
	for name, lease := range map[string]time.Duration{"a-short": time.Hour, "b-long": 2 * time.Hour, "c-forever": 0} {
		require.NoError(t, r.HSet(t.Context(), prefix+name, "c:1", 1).Err())
		if lease > 0 {
			require.NoError(t, r.Expire(t.Context(), prefix+name, lease).Err())
		}
	}
	require.NoError(t, r.Set(t.Context(), prefix+"d-counter", 3, 0).Err())
	waiter := r.Subscribe(t.Context(), "redisson_lock__channel:{"+prefix+"b-long}")
	t.Cleanup(func() { require.NoError(t, waiter.Close()) })
	_, err := waiter.Receive(t.Context())
	require.NoError(t, err)

	for flags, want := range map[string]string{
		"":                    "a-short b-long c-forever d-counter",
		"--held":              "a-short b-long c-forever",
		"--stuck":             "c-forever",
		"--sort name":         "a-short b-long c-forever d-counter",
		"--sort time":         "c-forever b-long a-short d-counter",
		"--sort waiting":      "b-long a-short c-forever d-counter",
		"--held --sort time":  "c-forever b-long a-short",
		"--json --sort time":  "c-forever b-long a-short d-counter",
		"--json --stuck":      "c-forever",
		"--json --held --all": "", // unsorted: only the number of lines is checked
	} {
		code, stdout, stderr := holdfastCall(t, append(strings.Fields("ls "+flags), prefix+"*")...)
		require.Zero(t, code, stderr)
		if strings.Contains(flags, "--stuck") {
			require.Contains(t, stderr, "unknown age for 1 name with waiters", "b-long has no report")
		} else {
			require.Empty(t, stderr, flags)
		}
		if want == "" {
			require.Equal(t, 3, strings.Count(stdout, "\n"), stdout)
			continue
		}
		var names []string
		for _, found := range regexp.MustCompile(`(?m)^(?:\{"name":")?`+prefix+`([\w-]+)`).FindAllStringSubmatch(stdout, -1) {
			names = append(names, found[1])
		}
		require.Equal(t, want, strings.Join(names, " "), flags)
		if !strings.Contains(flags, "--json") && strings.Contains(want, "b-long") {
			require.Regexp(t, `b-long .+, 1 listening\n`, stdout)
		}
	}
}

// An empty list is explained on stderr, with a hint if only a * is missing. With --json, nothing is printed.
func TestLsExplainsAnEmptyList(t *testing.T) {
	t.Parallel()
	r := rdb(t)
	name := lockName(t)
	require.NoError(t, r.Set(t.Context(), name+":semaphore", 3, 0).Err())
	require.NoError(t, r.Set(t.Context(), "redisson_lock_token:{"+name+"-fenced}", 7, 0).Err())
	for args, want := range map[string]string{
		name:                        "holdfast: no name matches '" + name + "'; did you mean '" + name + "*'?\n",
		name + ":x":                 "holdfast: no name matches '" + name + ":x'\n",
		name + ":x*":                "holdfast: no name matches '" + name + ":x*'\n",
		name + "-fenced":            "holdfast: 1 name found, only free fenced locks; use --all to list them\n",
		name + "* --held":           "holdfast: 1 name found, none held\n",
		name + ":semaphore --stuck": "holdfast: 1 name found, none stuck\n",
		name + "-fenced --held":     "holdfast: no name matches '" + name + "-fenced', apart from any free fenced locks\n",
		name + " --stuck":           "holdfast: no name matches '" + name + "', apart from any free fenced locks; did you mean '" + name + "*'?\n",
		name + " --json":            "",
	} {
		code, stdout, stderr := holdfastCall(t, append([]string{"ls"}, strings.Fields(args)...)...)
		require.Zero(t, code, args)
		require.Empty(t, stdout, args)
		require.Equal(t, want, stderr, args)
	}
}

// Keys that the user may not read are summarized in one line.
func TestLsSummarizesUnreadableKeys(t *testing.T) {
	t.Parallel()
	srv := redistest.For(t)
	r := srv.Client(t)
	for _, key := range []string{"app:a", "other:a", "other:b", "other:c"} {
		require.NoError(t, r.HSet(t.Context(), key, "c:1", 1).Err())
	}
	require.NoError(t, r.Do(t.Context(), "acl", "setuser", "app", "on", ">pa55word", "resetchannels", "+@all",
		"~app:*", "~{app:*}:*", "~redisson_lock_token:{app:*}", "~redisson_lock_queue:{app:*}", "~redisson_lock_timeout:{app:*}").Err())
	url := "redis://app:pa55word@" + srv.Addr() + unhurried
	code, stdout, stderr := holdfastCall(t, "ls", "--redis", url)
	require.Equal(t, exitDenied, code, stderr)
	require.Contains(t, stdout, "app:a")
	require.NotContains(t, stdout, "other:")
	require.Regexp(t, `^holdfast: cannot read 3 names; first error: .+\n$`, stderr)
	code, _, stderr = holdfastCall(t, "ls", "app:*", "--redis", url)
	require.Zero(t, code, stderr)
}

// A report has room for only some of the holds. Each name is either listed or counted.
func TestLsCountsNamesOfUnknownAge(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const locks = 100
	c := clienttest.Connect(t)
	for i := range locks {
		_, err := c.Lock(fmt.Sprint(i, strings.Repeat("x", 250))).Lock(t.Context())
		require.NoError(t, err)
	}
	redistest.Eventually(t, func() bool {
		all, err := c.Waits(t.Context())
		return err == nil && all.Omitted > 0 && len(all.Holds)+all.Omitted == locks
	}, "the holds are not reported")

	code, stdout, stderr := holdfastRun(t, "ls", "--json", "--longer-than", "500ms")
	require.Zero(t, code, stderr)
	unknown := fmt.Sprintf("unknown age for %d names held", locks-strings.Count(stdout, "\n"))
	require.Contains(t, stderr, unknown+", left out")
	_, _, stderr = holdfastRun(t, "ls", "--longer-than", "1h")
	require.Contains(t, stderr, "100 names found, none known to be held for that long")
	_, stdout, stderr = holdfastRun(t, "ls", "--json", "--sort", "age")
	require.Contains(t, stderr, fmt.Sprintf("unknown age for %d names held, sorted as young", strings.Count(stdout, `"ageUnknown":true`)))
	_, _, stderr = holdfastRun(t, "ls", "--stuck")
	require.Equal(t, "holdfast: 100 names found, none stuck\n", stderr, "nobody waits")
	code, _, stderr = holdfastRun(t, "ls", "--stuck-after=-1s")
	require.Equal(t, 64, code, stderr)
}

func TestSearchForHoldsRunsNoScriptForAToken(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	admin, c := server.Client(t), clienttest.Open(t, server.URL()+unhurried)
	for i := range 200 {
		require.NoError(t, admin.Set(t.Context(), fmt.Sprintf("redisson_lock_token:{seat:%d}", i), 1, 0).Err())
	}
	h, err := c.FencedLock("seat:7").Lock(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, h.Unlock(t.Context())) }()
	ls := func(flag string) (stdout string, scripts int) {
		require.NoError(t, admin.ConfigResetStat(t.Context()).Err())
		code, stdout, stderr := inProcess(nil, "ls", flag, "--redis", server.URL()+unhurried)
		require.Zero(t, code, stderr)
		_, err := fmt.Sscanf(admin.InfoMap(t.Context(), "commandstats").Item("Commandstats", "cmdstat_evalsha"), "calls=%d", &scripts)
		require.NoError(t, err)
		return stdout, scripts
	}
	for _, flag := range []string{"--stuck", "--held", "--longer-than=1h"} {
		stdout, scripts := ls(flag)
		require.Less(t, scripts, 20, flag)
		require.Equal(t, flag == "--held", strings.Contains(stdout, "seat:7"))
	}
	stdout, _ := ls("--all")
	require.Equal(t, 200, strings.Count(stdout, "seat:"))
}
