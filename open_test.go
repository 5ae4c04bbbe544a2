package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const password = "s3:cr/e@t"

// escaped is the URL-escaped password.
const escaped = "s3%3Acr%2Fe%40t"

// Every form of URL gives a client that can lock, wait and be notified.
func TestOpenAcceptsAllURLForms(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "redis.sock")
	plain := redistest.Start(t, "--unixsocket", socket, "--requirepass", password)
	sentinel := redistest.StartSentinel(t)
	cluster := redistest.StartCluster(t, 2)
	rdb := plain.Client(t)
	require.NoError(t, rdb.Do(t.Context(), "acl", "setuser", "app", "on", ">"+password, "~*", "&*", "+@all").Err())

	hosts, dead := strings.Join(cluster.Addrs(), ","), fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	for desc, url := range map[string]string{
		"password":          "redis://:" + escaped + "@" + plain.Addr(),
		"user":              "redis://app:" + escaped + "@" + plain.Addr() + "/3",
		"parameters":        "redis://app:" + escaped + "@" + plain.Addr() + "/0?read_timeout=2s&pool_size=3",
		"unix":              "unix://app:" + escaped + "@" + socket + "?db=2",
		"sentinel":          "redis+sentinel://" + sentinel.SentinelAddr() + "/1?master=" + sentinel.MasterName(),
		"several sentinels": "redis+sentinel://" + sentinel.SentinelAddr() + "," + sentinel.SentinelAddr() + "?master=" + sentinel.MasterName() + "&dial_timeout=1s",
		"cluster":           "redis+cluster://" + hosts,
		"cluster, one seed": "redis+cluster://" + cluster.Addrs()[0] + "?read_timeout=2s",
		"from a file":       "\uFEFF\"VALKEY://app:" + escaped + "@" + plain.Addr() + "/3\"\r\n",
		"spaces in a list":  "redis+sentinel://" + dead + ", " + sentinel.SentinelAddr() + "?master=" + sentinel.MasterName(),
		"dead seed":         "redis+cluster://" + dead + "," + hosts,
	} {
		t.Run(desc, func(t *testing.T) {
			a, b := clienttest.Open(t, url, holdfast.WithPrefix("app:")), clienttest.Open(t, url, holdfast.WithPrefix("app:"))
			h, err := a.Lock(desc).Lock(t.Context(), holdfast.Wait(redistest.Hang))
			require.NoError(t, err)
			_, err = b.Lock(desc).TryLock(t.Context())
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
			waiter := make(chan error, 1)
			go func() { waiter <- b.Lock(desc).Do(t.Context(), func(context.Context) error { return nil }) }()
			require.NoError(t, h.Unlock(t.Context()))
			require.NoError(t, redistest.Receive(t, waiter, "the waiter is woken"))
		})
	}
}

// The client uses the URL's database and adds its prefix.
func TestOpenUsesDatabaseOfURL(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := clienttest.Open(t, srv.URL()[:len(srv.URL())-1]+"5", holdfast.WithPrefix("app:"))
	h, err := c.Lock("a").Lock(t.Context())
	require.NoError(t, err)
	require.Equal(t, "a", h.Name())
	require.True(t, exists(t, srv.Client(t, func(o *redis.Options) { o.DB = 5 }), "app:a"))
	require.NoError(t, c.Close())
	_, err = c.Lock("a").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrClosed)
}

// Every node of a cluster gets the URL's database. A cluster that has only database 0 rejects the call.
func TestOpenDoesNotDropDatabaseOfCluster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 1)
	c := clienttest.Open(t, "redis+cluster://"+cluster.Addrs()[0]+"/3")
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	_, err := c.Lock("a").Lock(ctx)
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.Regexp(t, "SELECT is not allowed|DB index is out of range", err.Error())
	require.False(t, exists(t, cluster.Nodes()[0].Client(t), "a"))
}

// TLS is used exactly when the scheme asks for it.
func TestOpenUsesTLSByScheme(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"%s://%s", "%s+cluster://%s", "%s+sentinel://%s?master=m&dialer_retries=1"} {
		for _, scheme := range []string{"redis", "rediss"} {
			url := fmt.Sprintf(form, scheme, "%s")
			t.Run(url, func(t *testing.T) {
				t.Parallel()
				l, err := net.Listen("tcp4", "127.0.0.1:0")
				require.NoError(t, err)
				defer l.Close()
				first := make(chan byte, 1)
				go func() {
					for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
						var b [1]byte
						if _, err := conn.Read(b[:]); err == nil && len(first) == 0 {
							first <- b[0]
						}
						conn.Close()
					}
				}()
				c := clienttest.Open(t, fmt.Sprintf(url, l.Addr()))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				pinged := make(chan error, 1)
				go func() { pinged <- c.Ping(ctx) }()
				const handshake = 22 // of a TLS record; a Redis request begins with '*'
				require.Equal(t, scheme == "rediss", redistest.Receive(t, first, "the client connects") == handshake)
				cancel()
				require.Error(t, redistest.Receive(t, pinged, "Ping returns"))
				require.NoError(t, c.Close())
			})
		}
	}
}

// If only one side uses TLS, Ping and Lock fail instead of waiting, and name the other scheme.
func TestWrongSchemeIsExplained(t *testing.T) {
	t.Parallel()
	secured := httptest.NewUnstartedServer(nil) // only its handshake matters
	secured.Config.ErrorLog = log.New(io.Discard, "", 0)
	secured.StartTLS()
	t.Cleanup(secured.Close)
	for desc, c := range map[string]struct{ scheme, addr, want string }{
		"plain port":    {"rediss", redistest.For(t).Addr(), "doesn't use TLS: write redis://"},
		"with password": {"rediss", redistest.Start(t, "--requirepass", password).Addr(), "doesn't use TLS: write redis://"},
		"TLS port":      {"redis", secured.Listener.Addr().String(), "requires TLS: write rediss://"},
	} {
		for _, form := range []string{"%s://%s", "%s+cluster://%s", "%s+sentinel://%s?master=m"} {
			t.Run(desc+" "+fmt.Sprintf(form, c.scheme, "host"), func(t *testing.T) {
				t.Parallel()
				client := clienttest.Open(t, fmt.Sprintf(form, c.scheme, c.addr))
				ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
				defer cancel()
				_, lockErr := client.Lock("a").Lock(ctx)
				for _, err := range []error{lockErr, client.Ping(ctx)} {
					require.ErrorIs(t, err, holdfast.ErrDenied)
					require.NotErrorIs(t, err, holdfast.ErrUncertain)
					require.ErrorContains(t, err, c.want)
				}
			})
		}
	}
}

// badURLs are invalid URLs that contain the password.
var badURLs = []string{
	"",
	"localhost:6379",
	password,
	"redis:/" + password,
	"http://user:" + escaped + "@localhost",
	"redis+http://user:" + escaped + "@localhost",
	"postgres+sentinel://user:" + escaped + "@localhost?master=m",
	"redis+sentinel://user:" + escaped + "@localhost:6379/0",
	"redis+sentinel://user:" + escaped + "@localhost:6379/0?master=",
	"redis+sentinel://user:" + escaped + "@localhost:6379/x?master=m",
	"redis+sentinel://user:" + escaped + "@localhost:6379/0?master=m&nonsense=1",
	"redis+cluster+x://user:" + escaped + "@localhost",
	"redis://user:" + password + "@localhost:6379",
	"redis://user:" + escaped + "@localhost:6379/nine",
	"redis://user:" + escaped + "@localhost:6379/0/1",
	"redis://user:" + escaped + "@localhost:6379?pool_size=many",
	"redis://user:" + escaped + "@localhost:6379?unheard_of=1",
	"redis://user:" + escaped + "@localhost:port",
	"redis://user:" + escaped + "%zz@localhost",
	"redis+cluster://user:" + escaped + "%zz@a,b",
	"redis+cluster://user:" + escaped + "@a,b?unheard_of=1",
	"unix://user:" + escaped + "@",
	"unix://user:" + escaped + "@/tmp/x?db=three",
	"user:" + password + "@redis://localhost",
	"redis://user:" + escaped + "@local host",
	"redis\x00://user:" + escaped + "@localhost",
	"redis+sentinel://user:" + escaped + "@localhost?master=m&route_by_latency=true",
	"redis+sentinel://user:" + escaped + "@localhost?master=m&route_randomly=true",
}

// The error names the invalid part of a URL, unless that could be part of the password.
func TestOpenNamesWhatIsWrong(t *testing.T) {
	for url, want := range map[string]string{
		"redis://user:" + escaped + "@h?red_timeout=1s":                 "unknown parameter: red_timeout (",
		"redis+cluster://user:" + escaped + "@a,b?x=1&unheard_of=1":     "unknown parameter: unheard_of, x (",
		"redis+sentinel://user:" + escaped + "@h/0?master=m&nonsense=1": "unknown parameter: nonsense (",
		"redis://user:" + escaped + "@a,b:6379/0":                       "redis+cluster://h1,h2, or redis+sentinel://",
		"rediss://a:1,b:2":                   "rediss+cluster://h1,h2, or rediss+sentinel://",
		"redis://user:a,b?secret=1&c@h":      "escape special characters",
		"redis://user:a?secret@h?nonsense=1": "escape special characters",
	} {
		_, err := holdfast.Open(url)
		require.ErrorIs(t, err, holdfast.ErrInvalid, url)
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "secret", url)
		require.NotContains(t, err.Error(), escaped, url)
	}
}

func TestOnlyASingleServerWithoutRestartPauseIsRedialed(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	for url, isSingle := range map[string]bool{
		"redis://" + addr:                        true,
		"unix://" + t.TempDir() + "/gone.sock":   true,
		"redis+cluster://" + addr:                false,
		"redis+sentinel://" + addr + "?master=m": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			isRedialed := func(opts ...holdfast.Option) bool {
				client, err := holdfast.Open(url, opts...)
				require.NoError(t, err)
				defer client.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 420*time.Millisecond)
				defer cancel()
				err = client.Ping(ctx)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				return !errors.Is(err, holdfast.ErrUnavailable) // the first dial has not failed yet
			}
			require.False(t, isRedialed(), url)
			require.Equal(t, isSingle, isRedialed(holdfast.WithoutRestartPause()), url)
			time.Sleep(time.Minute) // go-redis's probe ends
		})
	}
}

// An invalid URL returns ErrInvalid without revealing the password.
func TestOpenRejectsBadURLs(t *testing.T) {
	t.Parallel()
	for _, url := range badURLs {
		t.Run(url, func(t *testing.T) { requireOpensOrKeepsSecret(t, url, true) })
	}
}

func requireOpensOrKeepsSecret(t *testing.T, url string, bad bool) {
	t.Helper()
	c, err := holdfast.Open(url)
	if err == nil {
		require.NoError(t, c.Close())
		require.False(t, bad, "%q was opened", url)
		return
	}
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	for _, secret := range []string{password, escaped, "s3:cr", "e@t", "s3%3A"} {
		require.NotContains(t, err.Error(), secret)
	}
}

// Options are checked before anything is opened.
func TestOpenRejectsBadOptions(t *testing.T) {
	t.Parallel()
	for desc, o := range map[string]holdfast.Option{
		"lease": holdfast.WithLease(0), "shedding": holdfast.WithLoadSheddingAbove(-1), "batch": holdfast.WithRenewBatch(0),
		"timeout": holdfast.WithCommandTimeout(0), "poll": holdfast.WithPollFallback(0),
		"mapper": holdfast.WithNameMapper(nil), "logger": holdfast.WithLogger(nil),
	} {
		t.Run(desc, func(t *testing.T) {
			_, err := holdfast.Open("redis://localhost", o)
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			_, err = holdfast.New(redistest.For(t).Client(t), o)
			require.ErrorIs(t, err, holdfast.ErrInvalid)
		})
	}
	c, err := holdfast.Open("redis://localhost", nil)
	require.NoError(t, err, "a nil option is no option")
	require.NoError(t, c.Close())
}

// No URL makes Open panic or reveal a password.
func FuzzOpen(f *testing.F) {
	for _, url := range badURLs {
		f.Add(url)
	}
	f.Add("redis+cluster://user:" + escaped + "@a,b,c?master=m")
	f.Add("redis+sentinel://user:" + escaped + "@a,,b/0?master=m&addr=c")
	f.Fuzz(func(t *testing.T, url string) { requireOpensOrKeepsSecret(t, url, false) })
}

func TestLabelNamesTheConnections(t *testing.T) {
	t.Parallel()
	c := clienttest.Open(t, redistest.For(t).URL(), holdfast.WithLabel("orders-7f9c"))
	require.NoError(t, c.Ping(t.Context()))
	require.Contains(t, redistest.For(t).Client(t).ClientList(t.Context()).Val(), " name=orders-7f9c ")
	for _, bad := range []string{"", "a:b", "a/b", "a b", "done.a", strings.Repeat("a", 101)} {
		_, err := holdfast.Open(redistest.For(t).URL(), holdfast.WithLabel(bad))
		require.ErrorIs(t, err, holdfast.ErrInvalid, bad)
	}
}

// Redis names scripts by their SHA-1, which strict FIPS mode forbids.
func TestWorksInStrictFIPSMode(t *testing.T) {
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^TestLabelNamesTheConnections$")
	child.Env = append(os.Environ(), "GODEBUG=fips140=only")
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "--- PASS")
}

func TestOpenRequestsNoMaintenanceNotifications(t *testing.T) {
	t.Parallel()
	p := faultproxy.New(t, redistest.For(t).Addr())
	requests := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return len(cmd) > 1 && cmd[1] == "maint_notifications" }})
	c := clienttest.Open(t, "redis://"+p.Addr())
	require.NoError(t, c.Ping(t.Context()))
	require.Zero(t, requests.Hits())

	rdb, err := holdfast.Dial("redis://" + p.Addr())
	require.NoError(t, err)
	defer rdb.Close()
	require.NoError(t, rdb.Ping(t.Context()).Err())
	require.Positive(t, requests.Hits(), "Dial keeps the default of go-redis")
}

func TestSentinelsRefusalNamesItsOwnPassword(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	require.NoError(t, s.Server().Client(t).Do(t.Context(), "acl", "setuser", "default", ">"+password).Err())
	url := "redis+sentinel://" + s.SentinelAddr() + "?master=" + s.MasterName()
	for _, query := range []string{"", "&sentinel_password=wrong"} {
		c := clienttest.Open(t, url+query)
		_, lockErr := c.Lock("name").TryLock(t.Context())
		for _, err := range []error{lockErr, c.Ping(t.Context())} {
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "sentinel_password")
			require.NotContains(t, err.Error(), "user:password@host")
		}
	}
}

// twemproxy does that.
func TestErrorNamesAProxyThatClosesTheConnectionAtHello(t *testing.T) {
	t.Parallel()
	proxy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer proxy.Close()
	go func() {
		for conn, err := proxy.Accept(); err == nil; conn, err = proxy.Accept() {
			_, _ = conn.Read(make([]byte, 1024)) // whatever it is
			_ = conn.Close()                     // the client only has to see the connection end
		}
	}()
	_, err = clienttest.Open(t, "redis://"+proxy.Addr().String()).Lock("n").IsLocked(t.Context())
	require.ErrorContains(t, err, "rediss://")
	require.ErrorContains(t, err, "such as twemproxy, isn't supported (see docs/setup.md)")
}
