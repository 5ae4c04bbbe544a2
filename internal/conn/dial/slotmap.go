package dial

import (
	"context"
	"net"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/transport"
)

// slotMapHook is a hook for the nodes of a cluster client. It makes go-redis take its slot map from CLUSTER SLOTS.
//
// go-redis asks for CLUSTER SHARDS, whose reply does harm while a node is down. It flags a primary as failed for two node
// timeouts after the primary is back, and go-redis refuses that primary meanwhile, and reloads the map for each command.
// Redis 8.8 omits the slots of such a primary, so their commands join the batches of other nodes. The reply also lists dead
// replicas, whose addresses may belong to other servers by now.
//
// The hook answers the command itself. If it only refused the command, go-redis would send CLUSTER SLOTS, but would report
// the refusal in place of any error of that command.
type slotMapHook struct {
	isShared bool // the application uses the client too, and its own CLUSTER SHARDS must reach the server
	// timeout, unless it is 0, replaces the stall timeout, so that go-redis soon asks another node if one hangs.
	timeout time.Duration
}

// DialHook implements redis.Hook.
func (slotMapHook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessPipelineHook implements redis.Hook.
func (slotMapHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// ProcessHook implements redis.Hook.
func (h slotMapHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if h.timeout > 0 && cmd.Name() == "cluster" {
			ctx = transport.WithStepTimeout(ctx, h.timeout)
		}
		shards, ok := cmd.(*redis.ClusterShardsCmd)
		if !ok || h.isShared && !isLoadingSlotMap() {
			return next(ctx, cmd)
		}
		slots := redis.NewClusterSlotsCmd(ctx, "cluster", "slots")
		err := next(ctx, slots)
		if transport.Unsupported(err, "cluster") { // the user may have only the other command
			if otherErr := next(ctx, cmd); !transport.Unsupported(otherErr, "cluster") {
				return otherErr
			}
		}
		shards.SetVal(shardsOf(slots.Val()))
		return err
	}
}

// isLoadingSlotMap reports whether go-redis is loading its slot map on this goroutine. Only the stack shows that. If a later
// go-redis renames the function, the client uses CLUSTER SHARDS, and TestSlotMapComesFromClusterSlots fails.
func isLoadingSlotMap() bool {
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if strings.HasSuffix(frame.Function, "(*ClusterClient).loadState") {
			return true
		}
		if !more {
			return false
		}
	}
}

// shardsOf returns a shard for each range of slots. go-redis sends CLUSTER SLOTS itself if it can't use the result.
func shardsOf(ranges []redis.ClusterSlot) []redis.ClusterShard {
	shards := make([]redis.ClusterShard, len(ranges))
	for i, r := range ranges {
		shards[i].Slots = []redis.SlotRange{{Start: int64(r.Start), End: int64(r.End)}}
		role := "master"
		for _, n := range r.Nodes {
			host, portText, _ := net.SplitHostPort(n.Addr) // go-redis has joined a host and a number
			port, _ := strconv.ParseInt(portText, 10, 64)
			shards[i].Nodes = append(shards[i].Nodes, redis.Node{ID: n.ID, Endpoint: host, Port: port, Role: role, Health: "online"})
			role = "replica"
		}
	}
	return shards
}
