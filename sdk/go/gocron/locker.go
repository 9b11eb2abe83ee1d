// Package batongocron implements gocron's Locker and Elector on Baton.
//
// gocron cannot tell a running job that its lock or leadership is lost. A job that must never overlap with another run
// should use [baton.Client.WithLock] itself.
package batongocron

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	"baton.example/baton"
	"github.com/go-co-op/gocron/v2"
)

// Locker lets one scheduler at a time run each job. Pass it to [gocron.WithDistributedLocker].
type Locker struct {
	client      *baton.Client
	namespace   string
	minInterval time.Duration
}

var _ gocron.Locker = (*Locker)(nil)

// NewLocker returns a locker for the schedulers that share a namespace, such as the name of the application.
//
// A job does not start again within minInterval of its last start, even if that run has ended or its process has exited.
// This keeps a scheduler with a late clock from repeating a run. Choose more than the clock skew between the machines, and
// less than the job's period. 0 disables the check.
func NewLocker(client *baton.Client, namespace string, minInterval time.Duration) *Locker {
	return &Locker{client, namespace, minInterval}
}

// Lock acquires the lock of a job without waiting. It fails with [baton.ErrBusy] if the job is running, or has started
// within the minimum interval.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	if l.minInterval < 0 {
		return nil, fmt.Errorf("%w: minInterval is %v, but must not be negative", baton.ErrInvalid, l.minInterval)
	}
	name := "gocron/locks/" + escape(l.namespace) + "/" + escape(job)
	held, err := l.tryLock(ctx, name)
	if err != nil {
		return nil, err
	}
	if l.minInterval > 0 {
		// The permit is taken under the lock, so that a skipped run does not consume it.
		err = l.client.RateLimiter(name, baton.Rate{Limit: 1, Period: l.minInterval}).TryAcquire(ctx, 1)
	}
	if err = errors.Join(err, held.hold.Check()); err != nil {
		_ = held.Unlock(ctx)
		return nil, err
	}
	return held, nil
}

// tryLock holds the lock in a callback, so that a closing client waits for the job.
func (l *Locker) tryLock(ctx context.Context, name string) (lock, error) {
	acquired, failed := make(chan lock), make(chan error, 1)
	go func() {
		failed <- l.client.WithLock(ctx, name, func(_ context.Context, hold *baton.Hold) error {
			unlocked := make(chan struct{})
			acquired <- lock{hold, sync.OnceFunc(func() { close(unlocked) })}
			<-unlocked
			return nil
		}, baton.Timeout(0))
	}()
	select {
	case held := <-acquired:
		return held, nil
	case err := <-failed:
		return lock{}, err
	}
}

// escape turns any text into one non-empty segment of a name. A holder of "orders/42" would otherwise block "orders".
func escape(text string) string {
	if text == "" {
		return "%"
	}
	return url.PathEscape(text)
}

type lock struct {
	hold *baton.Hold
	// leave ends the callback.
	leave func()
}

// Unlock fails with [baton.ErrLost] if the lock was lost during the run.
func (l lock) Unlock(ctx context.Context) error {
	defer l.leave()
	return l.hold.Release(ctx)
}
