package transport

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/replicas"
)

// This file listens to the hellos of sentinels that the client can't ask; see package replicas.

// survey runs a survey.
func (t *Transport) survey(ctx context.Context, s *server, survey *replicas.Survey) {
	var err error
	switch {
	case t.cluster != nil, s.replicas.Status().IsHidden:
		survey.End()
		return
	case t.cfg.Sentinels != nil: // those of the URL may stop together with a replica
		if _, err = t.cfg.Sentinels.askAny(ctx); err == nil || IsReply(err) {
			survey.End()
			return
		}
	default:
		err = t.surveyHellos(ctx, s, survey)
	}
	if isRefusal(err) {
		survey.End()
	} else if err != nil {
		survey.Fail(time.Now())
	}
}

// surveyHellos ends a survey, unless it returns an error. The number of subscribers only says whether listening is worth a
// connection: it includes other programs, and can include a sentinel twice.
func (t *Transport) surveyHellos(ctx context.Context, s *server, survey *replicas.Survey) error {
	subscribers := redis.NewMapStringIntCmd(ctx, "pubsub", "numsub", replicas.HelloChannel)
	if t.sendAside(ctx, s, subscribers); subscribers.Err() != nil {
		return subscribers.Err()
	} else if subscribers.Val()[replicas.HelloChannel] == 0 {
		survey.EndWith(time.Now(), nil)
		return nil
	}
	var end time.Time
	err := ListenToHellos(ctx, s.client, func(message string, now time.Time) time.Time {
		survey.Hear(message, now)
		if end.IsZero() {
			end = now.Add(replicas.HelloTime)
		}
		return end
	})
	if err != nil {
		return err
	}
	askedAt, info := time.Now(), countCommand(ctx)
	t.sendAside(ctx, s, info)
	survey.EndWith(time.Now(), countOf(info, askedAt))
	return nil
}

// ListenToHellos passes the messages of the sentinels' channel to hear, on a connection of its own. The first message is empty,
// and confirms the subscription. hear returns until when to listen. ListenToHellos returns nil then.
//
// It subscribes to a pattern, which PUBSUB NUMSUB doesn't count, so clients don't take each other for sentinels.
func ListenToHellos(ctx context.Context, rdb redis.UniversalClient, hear func(message string, now time.Time) (until time.Time)) error {
	subscription := rdb.PSubscribe(ctx)
	closeOnce := sync.OnceFunc(func() { _ = subscription.Close() }) // it has only listened
	defer closeOnce()
	defer context.AfterFunc(ctx, closeOnce)()
	if err := subscription.PSubscribe(ctx, replicas.HelloChannel); err != nil {
		return err
	}
	isConfirmed := false
	for until := time.Now().Add(replicas.HelloTime); time.Now().Before(until); isConfirmed = true {
		received, err := subscription.ReceiveTimeout(ctx, max(time.Until(until), time.Millisecond))
		if isConfirmed && err != nil && isSocketTimeout(err) {
			break
		} else if err != nil {
			return err
		}
		var payload string
		if message, ok := received.(*redis.Message); ok {
			payload = message.Payload
		}
		until = hear(payload, time.Now())
	}
	return nil
}

// helloWitnesses listens during an inquiry, once the rule expects sentinels.
type helloWitnesses struct {
	transport *Transport
	server    *server
	inquiry   *replicas.Inquiry
	agreed    replicas.Verdict

	cancel   context.CancelFunc // nil until it listens
	listener sync.WaitGroup

	mu        sync.Mutex
	heard     replicas.Hellos
	isRefused bool
}

func (t *Transport) newHelloWitnesses(s *server, inquiry *replicas.Inquiry) *helloWitnesses {
	w := &helloWitnesses{transport: t, server: s, inquiry: inquiry, agreed: replicas.Overheard, heard: make(replicas.Hellos)}
	if IsFailover(s.node) {
		w.agreed = replicas.Probable
	}
	return w
}

func (w *helloWitnesses) judge(ctx context.Context) replicas.Judge {
	w.mu.Lock()
	heard, isRefused := maps.Clone(w.heard), w.isRefused
	w.mu.Unlock()
	if isRefused {
		return nil
	}
	judge := w.inquiry.JudgeHellos(time.Now(), heard, w.agreed)
	if judge != nil && w.cancel == nil {
		ctx, w.cancel = context.WithCancel(ctx)
		w.listener.Go(func() { w.listen(ctx) })
	}
	return judge
}

// maxSilence spans two periods of a sentinel, because one that switches to another primary restarts its period.
const maxSilence = 2 * replicas.HelloTime

// listen takes a new connection whenever the sentinels are silent for maxSilence, because the address may have moved.
func (w *helloWitnesses) listen(ctx context.Context) {
	for pause := time.Duration(0); task.Sleep(pause, ctx.Done()); pause = followInterval / 2 {
		err := ListenToHellos(ctx, w.server.client, func(message string, now time.Time) time.Time {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.heard.Add(message, now)
			return now.Add(maxSilence)
		})
		if isRefusal(err) {
			w.mu.Lock()
			w.isRefused = true
			w.mu.Unlock()
			return
		}
	}
}

func (w *helloWitnesses) close() {
	if w.cancel != nil {
		w.cancel()
	}
	w.listener.Wait()
}
