//go:build verify

package outages

import (
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// lateProxy is a path that holds scripts back and later delivers them among newer ones. Everything else passes, so a
// client keeps sending on new connections, which a real outage would prevent.
type lateProxy struct {
	*faultproxy.Proxy
	late time.Duration // how long after the end the last ones arrive

	rules  []*faultproxy.Fault
	lots   [3]chan struct{} // scripts are delivered in batches, each when its channel is closed
	next   atomic.Int64     // the batch of the next script
	toCome atomic.Int64     // lots
}

func newLateProxy(server string, late time.Duration) (*lateProxy, error) {
	p, err := faultproxy.NewFor(server)
	return &lateProxy{Proxy: p, late: late}, err
}

var scripts = faultproxy.Cmd("eval", "evalsha")

// LoseAnswers implements path.
func (l *lateProxy) LoseAnswers() error {
	l.rules = []*faultproxy.Fault{l.Add(faultproxy.Rule{Match: scripts, Do: faultproxy.DropReply})}
	return nil
}

// Break implements path.
func (l *lateProxy) Break() error {
	lots := int64(len(l.lots))
	for i := range l.lots {
		l.lots[i] = make(chan struct{})
		turn := func([]string) bool { return l.next.CompareAndSwap(int64(i), (int64(i)+1)%lots) }
		l.rules = append(l.rules, l.Add(faultproxy.Rule{Match: faultproxy.All(scripts, turn), Do: faultproxy.HoldRequest(l.lots[i])}))
	}
	l.rules[0].Remove() // from here on no script gets through
	return nil
}

// Mend implements path.
func (l *lateProxy) Mend() error {
	l.toCome.Store(int64(len(l.lots)))
	for _, r := range l.rules {
		r.Remove()
	}
	for i, lot := range l.lots {
		time.AfterFunc(l.late*time.Duration(i+1)/time.Duration(len(l.lots)), func() {
			close(lot)
			l.toCome.Add(-1)
		})
	}
	return nil
}

// Unsent implements path.
func (l *lateProxy) Unsent() (int, error) { return int(l.toCome.Load()), nil }
