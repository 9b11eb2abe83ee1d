package batongocron

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"baton.example/baton"
	"github.com/go-co-op/gocron/v2"
)

const retryDelay = time.Second

// ErrNotLeader is the error of [Elector.IsLeader] while this process does not lead.
var ErrNotLeader = errors.New("batongocron: not the leader")

// Elector lets only the leader among several schedulers run jobs. Pass it to [gocron.WithDistributedElector].
type Elector struct {
	client   *baton.Client
	election *baton.Election
	value    string
	stop     context.CancelFunc
	stopped  chan struct{}

	mu   sync.Mutex
	hold *baton.Hold // nil while campaigning
	err  error       // why the last campaign failed
	// jobs has the Done channel of each job that has been allowed to run. gocron reports the end of a run only to a locker,
	// so a job counts as running until its scheduler stops or removes it.
	jobs map[<-chan struct{}]bool
}

var _ gocron.Elector = (*Elector)(nil)

// NewElector campaigns in an election until the elector or the client is closed, and campaigns again after a loss. Other
// clients see value, such as the host name. The context limits only this call.
//
// The election has a leader when NewElector returns, so a job that starts immediately is not skipped by all schedulers.
//
// If the client is closed first, a leader allows no further runs, and [baton.Client.Close] waits until the scheduler's
// Shutdown begins or the elector is closed.
func NewElector(ctx context.Context, client *baton.Client, election, value string) (*Elector, error) {
	name := "gocron/elections/" + escape(election)
	e := &Elector{client: client, election: client.Election(name), value: value}
	e.stopped, e.jobs = make(chan struct{}), map[<-chan struct{}]bool{}
	life, stop := context.WithCancel(context.Background())
	e.stop = stop
	started := make(chan error)
	go func() {
		// A closing client waits for the goroutine that has acquired a hold, so this one must not be the caller's.
		hold, err := e.election.Campaign(ctx, value, baton.Timeout(0))
		if errors.Is(err, baton.ErrBusy) {
			err = nil
		}
		e.hold = hold
		if started <- err; err == nil {
			e.run(life, hold)
		}
	}()
	if err := <-started; err != nil {
		stop()
		return nil, err
	}
	return e, nil
}

func (e *Elector) run(ctx context.Context, hold *baton.Hold) {
	defer close(e.stopped)
	for {
		if hold != nil {
			e.keep(ctx, hold)
			_ = hold.Release(ctx)
		}
		var err error
		hold, err = e.election.Campaign(ctx, e.value)
		e.mu.Lock()
		e.hold, e.err = hold, err
		e.mu.Unlock()
		if err == nil {
			continue
		}
		if errors.Is(err, baton.ErrClosed) {
			return
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return
		}
	}
}

// keep blocks for as long as the elector should lead.
func (e *Elector) keep(ctx context.Context, hold *baton.Hold) {
	select {
	case <-e.client.Closing():
	case <-hold.Context().Done():
	case <-ctx.Done():
	}
	select {
	case <-e.client.Closing():
	default:
		return
	}
	e.mu.Lock()
	jobs := maps.Clone(e.jobs)
	e.mu.Unlock()
	// A Close that times out ends the hold, but a release would then let another leader run beside
	// these jobs.
	for done := range jobs {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// IsLeader returns nil while this process leads, and otherwise an error that matches [ErrNotLeader]. It does no IO, but
// reads the clock like [baton.Hold.Check].
func (e *Elector) IsLeader(ctx context.Context) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.client.Closing():
		return fmt.Errorf("%w: %w", ErrNotLeader, baton.ErrClosed)
	default:
	}
	hold, err := e.hold, e.err
	if hold != nil {
		err = hold.Check()
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case hold == nil:
		return ErrNotLeader
	}
	if done := ctx.Done(); done != nil && !e.jobs[done] {
		e.jobs[done] = true
		context.AfterFunc(ctx, func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			delete(e.jobs, done)
		})
	}
	return nil
}

// Close resigns and stops campaigning. Call it after the scheduler's Shutdown, so that no job is still running.
func (e *Elector) Close() {
	e.stop()
	<-e.stopped
}
