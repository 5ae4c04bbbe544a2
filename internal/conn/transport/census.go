package transport

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/replicas"
)

// takeCensus gives the rule of s its census. Concurrent callers share one. key is any key of s.
func (t *Transport) takeCensus(s *server, key string, census *replicas.Census) error {
	_, err, _ := s.firstUse.Do("census", func() (any, error) {
		live, err := t.liveReplicas(t.cfg.Tasks.Context(), s, key)
		if err == nil {
			t.startInquiry(s, key, census.End(time.Now(), live))
		}
		return nil, err
	})
	return err
}

// liveReplicas returns how many replicas of s a sentinel or the slot map takes to be live, or 0 if that is refused.
func (t *Transport) liveReplicas(ctx context.Context, s *server, key string) (int, error) {
	if t.cfg.Sentinels != nil {
		return t.cfg.Sentinels.liveReplicas(ctx)
	}
	cmd := redis.NewClusterSlotsCmd(ctx, "cluster", "slots")
	t.sendToNode(ctx, s, key, cmd)
	slots, err := cmd.Result()
	if load := t.cluster.Options().ClusterSlots; load != nil && isNoCluster(err) {
		ctx, cancel := t.sendContext(ctx)
		defer cancel()
		slots, err = load(ctx)
	}
	if isRefusal(err) {
		return 0, nil
	}
	_, port, _ := net.SplitHostPort(s.nodeAddr) // it was dialed
	isOwn := func(slot redis.ClusterSlot) bool {
		return len(slot.Nodes) > 0 && slices.Contains([]string{s.nodeAddr, ":" + port}, slot.Nodes[0].Addr)
	}
	if i := slices.IndexFunc(slots, isOwn); i >= 0 {
		return len(slots[i].Nodes) - 1, err
	}
	return 0, err
}

// isNoCluster reports whether err is the reply of a server whose cluster client has its slot map from elsewhere, as from sentinels.
func isNoCluster(err error) bool {
	return hasReplyPrefix(err, "ERR This instance has cluster support disabled")
}

// shownReplicas returns how many replicas of s the sentinels or the slot map show, or 0 if they can't be asked.
func (t *Transport) shownReplicas(ctx context.Context, s *server, key string) (shown int) {
	switch {
	case t.cfg.Sentinels != nil:
		view, _ := t.cfg.Sentinels.askAny(ctx) // a view without an answer shows none
		return view.Replicas
	case t.cluster != nil:
		shown, _ = t.liveReplicas(ctx, s, key) // likewise
	}
	return shown
}
