//go:build unix

package baton_test

import (
	"os"
	"syscall"
	"testing"
	"time"

	"baton.example/baton"
)

// No other test may use StopOnSignals, because the signals go to the whole process.
func TestOneSignalStopsAWorkerAndASecondReturnsItsJobs(t *testing.T) {
	ctx, s := start(t)
	c, q := s.NewClient(baton.Options{CloseTimeout: time.Hour}), s.Client.Queue("q")
	must(q.PushMany(ctx, []baton.NewJob{{Payload: "a"}, {Payload: "b"}}))(t)
	w := startWorker[string](ctx, t, c.Queue("q"), baton.Concurrency(3), baton.Grace(time.Hour), baton.StopOnSignals())
	finishing, hung := receive(t, w.attempts), receive(t, w.attempts)
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 2, IdleWorkers: 1})

	ok(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 2})
	ok(t, hung.Check())
	finishing.result <- nil
	awaitStats(ctx, t, q, baton.QueueStats{Claimed: 1})

	ok(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	ok(t, receive(t, w.stopped))
	is(t, hung.Check(), baton.ErrLost)
	ok(t, receive(t, async(c.Close)))
	equal(t, receive(t, startWorker[string](ctx, t, q).attempts).Attempt, 1)
}
