package main

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

// replayJobEnv is the environment variable that makes this program run one replayJob and print its result.
const replayJobEnv = "HOLDFAST_PEERS_REPLAY_JOB"

// player is what plays a schedule.
type player string

const (
	holdfastPlayer player = "holdfast"
	redissonPlayer player = "Redisson"
	ownerPlayer    player = "WithOwner"  // holdfast, with an explicit owner for each request
	plainPlayer    player = "plain lock" // holdfast, with a renewed plain lock for every request
)

// replayJob is one player with one mix.
type replayJob struct {
	Mix    int // which of mixes
	Player player
	Window time.Duration
	URL    string // of the relay
}

func (j replayJob) id() string { return mixes[j.Mix].id + "/" + string(j.Player) }

func (j replayJob) schedule() redisson.Schedule {
	s := mixes[j.Mix].schedule(j.Window)
	if j.Player == plainPlayer {
		s.Lease = 0
		for i := range s.Requests {
			s.Requests[i].Kind = redisson.Lock
		}
	}
	return s
}

// play runs the job in the JVM if it is Redisson's, and otherwise in a new process.
func (j replayJob) play(ctx context.Context, jvm *redisson.JVM) ([]redisson.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, j.Window+time.Minute)
	defer cancel()
	if j.Player == redissonPlayer {
		return jvm.Play(ctx, j.schedule())
	}
	return inChild[[]redisson.Outcome](ctx, replayJobEnv, j)
}

func (j replayJob) do() ([]redisson.Outcome, error) {
	return playHoldfast(context.Background(), j.URL, j.schedule(), j.Player)
}
