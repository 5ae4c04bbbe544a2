package transport

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// Sentinels is how a client of Open asks its sentinels. It is also a hook for that client's failover client, through which it
// learns where the connections lead.
type Sentinels struct {
	Master string
	Addrs  []string // those of the URL
	// Options returns the options for one sentinel. It is a function, so that fmt prints no password.
	Options func(addr string) *redis.Options

	primary atomic.Pointer[string] // the address of the latest connection, as a sentinel has named it

	mu    sync.Mutex
	peers []string // that the latest answers have listed
}

type addrKey struct{}

// ReportAddr tells the hook of Sentinels the address that is dialed with ctx.
func ReportAddr(ctx context.Context, addr string) {
	if last, ok := ctx.Value(addrKey{}).(*atomic.Pointer[string]); ok {
		last.Store(&addr)
	}
}

// DialHook implements redis.Hook. The last address of a dial is that of the primary. Any earlier ones are those of sentinels.
func (s *Sentinels) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		last := new(atomic.Pointer[string])
		conn, err := next(context.WithValue(ctx, addrKey{}, last), network, addr)
		if err == nil {
			s.primary.Store(last.Load())
		}
		return conn, err
	}
}

// ProcessHook implements redis.Hook.
func (*Sentinels) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// ProcessPipelineHook implements redis.Hook.
func (*Sentinels) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// known returns the addresses of the URL, and those of the other sentinels.
func (s *Sentinels) known() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Addrs, s.peers))))
}

// maxPeers bounds the addresses that are remembered, because sentinels that restart as pods get new ones.
const maxPeers = 16

// remember adds the peers of a sentinel to the known addresses, and forgets those that haven't been listed for longest.
func (s *Sentinels) remember(peers []replicas.Instance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, peer := range peers {
		if !peer.IsDown {
			s.peers = append(slices.DeleteFunc(s.peers, func(addr string) bool { return addr == peer.Addr }), peer.Addr)
		}
	}
	s.peers = s.peers[max(len(s.peers)-maxPeers, 0):]
}

// Ask returns the view of one sentinel.
func (s *Sentinels) Ask(ctx context.Context, sentinel *redis.SentinelClient) (replicas.View, error) {
	ctx = WithStepTimeout(ctx, timeouts.Connect)
	askedAt := time.Now()
	peers, err := sentinel.Sentinels(ctx, s.Master).Result()
	if err != nil {
		return replicas.View{}, err
	}
	primary, err := sentinel.Master(ctx, s.Master).Result()
	view := replicas.ParseView(askedAt, primary, peers)
	s.remember(view.Peers) // even if only the second command is denied
	if err == nil && primary["last-ok-ping-reply"] == "" {
		err = errNoPings
	}
	return view, err
}

// errNoPings is treated as the refusal of a service that only imitates a sentinel, as that of Redis Software does.
const errNoPings = standInReply("ERR SENTINEL MASTER doesn't say when the primary last replied")

// IsNoWitness reports whether an error of Sentinels.Ask says that this sentinel will never give a view. Services word that
// in many ways. A sentinel that doesn't know the master may be that of another deployment, or may have been reset.
func IsNoWitness(err error) bool {
	return isRefusal(err) && !hasReplyPrefix(err, "ERR No such master")
}

// connect returns a client for one sentinel. It is closed when ctx ends, which interrupts a read, or by disconnect.
func (s *Sentinels) connect(ctx context.Context, addr string) (sentinel *redis.SentinelClient, disconnect func()) {
	sentinel = redis.NewSentinelClient(s.Options(addr))
	closeOnce := sync.OnceFunc(func() { _ = sentinel.Close() }) // it has sent only queries
	stop := context.AfterFunc(ctx, closeOnce)
	return sentinel, func() {
		stop()
		closeOnce()
	}
}

// liveReplicas returns the census of the first sentinel that answers, or 0 if that refuses. It asks all at once, as go-redis does, so
// one that hangs delays nothing.
func (s *Sentinels) liveReplicas(ctx context.Context) (int, error) {
	type answer struct {
		live int
		err  error
	}
	addrs := s.known()
	answers := make(chan answer, len(addrs))
	var askers sync.WaitGroup
	defer askers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, addr := range addrs {
		askers.Go(func() {
			sentinel, disconnect := s.connect(ctx, addr)
			defer disconnect()
			live, err := s.AskForReplicas(ctx, sentinel)
			answers <- answer{live, err}
		})
	}
	var failure error
	for range addrs {
		a := <-answers
		if a.err == nil || IsNoWitness(a.err) {
			return a.live, nil
		}
		failure = cmp.Or(failure, a.err)
	}
	return 0, failure
}

// AskForReplicas returns how many replicas one sentinel takes to be live.
func (s *Sentinels) AskForReplicas(ctx context.Context, sentinel *redis.SentinelClient) (int, error) {
	ctx = WithStepTimeout(ctx, timeouts.Connect)
	known, refusal := sentinel.Replicas(ctx, s.Master).Result() // first, so that a delay makes no peer seem to have outlasted them
	if refusal != nil && !IsReply(refusal) {
		return 0, refusal
	}
	peers, err := sentinel.Sentinels(ctx, s.Master).Result()
	if err != nil {
		return 0, err
	}
	s.remember(replicas.ParseView(time.Time{}, nil, peers).Peers)
	return replicas.LiveReplicas(known, peers), refusal
}

// askAny returns the view of the first sentinel that answers. One that refuses has answered too.
func (s *Sentinels) askAny(ctx context.Context) (view replicas.View, err error) {
	for _, addr := range s.known() {
		sentinel, disconnect := s.connect(ctx, addr)
		view, err = s.Ask(ctx, sentinel)
		disconnect()
		if err == nil || IsReply(err) || ctx.Err() != nil {
			break
		}
	}
	return view, err
}

// sentinelPoll asks each sentinel on a goroutine of its own, so one that hangs delays no other.
type sentinelPoll struct {
	sentinels *Sentinels
	began     time.Time
	ctx       context.Context
	cancel    context.CancelFunc
	pollers   sync.WaitGroup

	mu      sync.Mutex
	answers map[string]sentinelAnswer // has an entry for each poller
}

// sentinelAnswer is the outcome of the latest question to a sentinel.
type sentinelAnswer struct {
	view replicas.View
	err  error
	at   time.Time
}

// answerLifetime is how long an answer counts while the next one is overdue.
const answerLifetime = time.Second

func (s *Sentinels) poll(ctx context.Context) *sentinelPoll {
	p := &sentinelPoll{sentinels: s, began: time.Now(), answers: make(map[string]sentinelAnswer)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

func (p *sentinelPoll) close() {
	p.cancel()
	p.pollers.Wait()
}

func (p *sentinelPoll) judge(context.Context) replicas.Judge {
	addrs := p.sentinels.known()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, addr := range addrs {
		if _, isPolled := p.answers[addr]; !isPolled {
			p.answers[addr] = sentinelAnswer{}
			p.pollers.Go(func() { p.run(addr) })
		}
	}
	views, isRefused := make(replicas.Views), false
	for addr, a := range p.answers {
		if a.err == nil && time.Since(a.at) < answerLifetime {
			views[addr] = a.view
		}
		isRefused = isRefused || IsNoWitness(a.err)
	}
	if isRefused && len(views) == 0 {
		return nil
	}
	return func(since time.Time) replicas.Verdict {
		if primary := p.sentinels.primary.Load(); primary != nil {
			views.Respell(*primary)
			views.MuteStrangers(*primary, p.sentinels.Addrs)
			return views.Judge(*primary, since)
		}
		return replicas.Unconfirmed
	}
}

// run asks one sentinel until the poll is closed.
func (p *sentinelPoll) run(addr string) {
	sentinel, disconnect := p.sentinels.connect(p.ctx, addr)
	defer disconnect()
	for pause := time.Duration(0); task.Sleep(pause, p.ctx.Done()); {
		view, err := p.sentinels.Ask(p.ctx, sentinel)
		p.mu.Lock()
		p.answers[addr] = sentinelAnswer{view, err, time.Now()}
		p.mu.Unlock()
		if pause = askInterval(p.began); err != nil {
			pause = followInterval / 2
		}
	}
}
