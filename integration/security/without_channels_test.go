package security

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// No regular poll comes in time, so only the polls that follow a refusal can serve these clients. A cluster refuses SSUBSCRIBE
// and SPUBLISH.
func TestUserWithoutChannelsIsServed(t *testing.T) {
	cluster := redistest.StartCluster(t, 2)
	for user, rules := range map[string][]string{
		"no-channels": {"resetchannels"},
		"no-publish":  {"allchannels", "-publish", "-spublish"},
		"no-queue":    {"resetchannels", "-hmget"},
	} {
		for _, node := range cluster.Nodes() {
			require.NoError(t, node.Client(t).ACLSetUser(t.Context(), user, append([]string{"on", ">pw", "~*", "+@all"}, rules...)...).Err())
		}
		for _, row := range []string{"Lock", "FencedLock", "RWLock", "Election", "Semaphore", "ExpirableSemaphore"} {
			t.Run(user+"/"+row, func(t *testing.T) {
				t.Parallel()
				connect := func(opts ...holdfast.Option) *holdfast.Client {
					opts = append(opts, holdfast.WithPrefix(user+row+":"), holdfast.WithLease(redistest.Never), holdfast.WithPollFallback(redistest.Never))
					return open(t, "redis+cluster://"+user+":pw@"+strings.Join(cluster.Addrs(), ","), opts...)
				}
				f := &fleet{admin: connect((&logBuffer{}).option()), logs: make(map[*holdfast.Client]*logBuffer)}
				for range 3 {
					log := &logBuffer{}
					f.logs[connect(log.option())] = log
				}
				f.contend(t, queueUsers[row], func() bool {
					for _, log := range f.logs {
						if !strings.Contains(log.String(), "SUBSCRIBE was refused") && !strings.Contains(log.String(), "PUBLISH is denied") {
							return false
						}
					}
					return true
				})
				for _, log := range f.logs {
					require.Equal(t, user == "no-queue", strings.Contains(log.String(), queueWarning), log)
				}
			})
		}
	}
}

// A pattern without a star covers a name's channel, but not the channels of its clients. In the queue, these clients would have
// to poll although each release can notify them.
func TestUserWithOnlyTheReleaseChannelIsNotified(t *testing.T) {
	for row, channel := range map[string]string{
		"Lock":               "redisson_lock__channel:{n}",
		"RWLock":             "redisson_rwlock:{n}",
		"Semaphore":          "redisson_sc:{n}",
		"ExpirableSemaphore": "redisson_sc:{n}",
	} {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			rdb := srv.Client(t)
			require.NoError(t, rdb.ACLSetUser(t.Context(), "app", "on", ">pw", "~*", "+@all", "resetchannels", "&"+channel).Err())
			f := &fleet{admin: open(t, srv.URL()), logs: make(map[*holdfast.Client]*logBuffer)}
			for range 3 {
				log := &logBuffer{}
				f.logs[open(t, "redis://app:pw@"+srv.Addr(), log.option(), holdfast.WithPollFallback(redistest.Never))] = log
			}
			f.contend(t, queueUsers[row], func() bool {
				for _, log := range f.logs {
					if !strings.Contains(log.String(), " is denied") { // the queue, or PUBLISH
						return false
					}
				}
				return true
			})
			for _, log := range f.logs {
				require.Contains(t, log.String(), queueWarning)
				require.NotContains(t, log.String(), "PUBLISH is denied")
				require.NotContains(t, log.String(), "SUBSCRIBE was refused")
			}
		})
	}
}
