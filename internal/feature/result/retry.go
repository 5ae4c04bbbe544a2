package result

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// storeBackoff is the least delay between attempts to store a result in the background.
const storeBackoff = 200 * time.Millisecond

// inBackground runs work, which retries a write after the error first, and passes its error to finish. Shutdown waits for that, and
// reports a failure. If the client is closed, finish gets first, and the call isn't retrying.
func (c *call) inBackground(first error, work func() error, finish func(error)) {
	svc := c.lock.Object().Svc
	svc.Drain.BeginRequest()
	c.isRetrying = svc.Tasks.Go(func() {
		defer svc.Drain.EndRequest()
		err := work()
		if err != nil && task.IsClosed(svc.Drain.Stopped) {
			svc.Drain.NoteUnstoredResult()
		}
		finish(err)
	})
	if !c.isRetrying {
		finish(first)
		svc.Drain.EndRequest()
	}
}

// retry repeats attempt after the error err, for as long as mayGoOn accepts the latest error. It ends when the result would have
// expired, or the client is closed. The delay is a fiftieth of the time so far, so a write that can never succeed is sent about
// 500 times in a day.
//
// During Shutdown the delay is the least, and the retries end after about half the command timeout. Shutdown keeps waiting while
// commands are queued, so many such retries could otherwise delay it without a bound.
func (c *call) retry(err error, mayGoOn func(error) bool, attempt func() error) error {
	svc, start := c.lock.Object().Svc, time.Now()
	end, shutdown := start.Add(c.Keep), svc.Drain.Stopped // nil once Shutdown or Close has begun
	for err != nil && mayGoOn(err) && time.Now().Before(end) {
		delay := storeBackoff
		if shutdown != nil {
			delay = max(delay, time.Since(start)/50)
		}
		select {
		case <-time.After(delay):
		case <-shutdown:
			end, shutdown = task.Earlier(end, time.Now().Add(svc.CommandTimeout/2)), nil
		case <-svc.Tasks.Done():
			return err
		}
		err = attempt()
	}
	return err
}
