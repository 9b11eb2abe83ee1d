package batongocron

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"baton.example/baton"
	"github.com/go-co-op/gocron/v2"
)

// startPoll is how often NewElector looks whether its candidate waits behind a leader.
const startPoll = 100 * time.Millisecond

// ErrNotLeader is the error of [Elector.IsLeader] while this process does not lead.
var ErrNotLeader = errors.New("batongocron: not the leader")

// Elector lets only the leader among several schedulers run jobs. Pass it to [gocron.WithDistributedElector].
type Elector struct {
	client    *baton.Client
	candidate *baton.Candidate
	// life ends with Close.
	life context.Context
	stop context.CancelFunc

	mu sync.Mutex
	// jobs has the Done channel of each job that has been allowed to run. gocron reports the end of a run only to a locker,
	// so a job counts as running until its scheduler stops or removes it.
	jobs map[<-chan struct{}]bool
}

var _ gocron.Elector = (*Elector)(nil)

// NewElector campaigns in an election until the elector or the client is closed, like [baton.Election.Candidate].
// Other clients see value, such as the host name. The context limits only this call.
//
// The election has a leader when NewElector returns, so a job that starts immediately is not skipped by all schedulers.
//
// If the client is closed first, a leader allows no further runs, and [baton.Client.Close] waits until the scheduler's
// Shutdown begins or the elector is closed.
func NewElector(ctx context.Context, client *baton.Client, election, value string) (*Elector, error) {
	e := &Elector{client: client, jobs: map[<-chan struct{}]bool{}}
	e.life, e.stop = context.WithCancel(context.Background())
	named := client.Election("gocron/elections/" + escape(election))
	e.candidate = named.Candidate(context.Background(), value, func(isLeader bool) {
		if !isLeader {
			e.awaitJobsIfClosing()
		}
	})
	if err := e.awaitLeader(ctx, named); err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// awaitLeader waits until the candidate leads, or waits behind a leader.
func (e *Elector) awaitLeader(ctx context.Context, election *baton.Election) error {
	for {
		poll, cancel := context.WithTimeout(ctx, startPoll)
		_, err := e.candidate.WaitForLeadership(poll)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		status, err := election.Status(ctx)
		isOwn := func(waiter baton.Participant) bool { return waiter.Session == e.client.SessionID() }
		if err != nil || slices.ContainsFunc(status.Waiters, isOwn) {
			return err
		}
	}
}

// awaitJobsIfClosing keeps the term of a closing client for as long as a job may run.
func (e *Elector) awaitJobsIfClosing() {
	select {
	case <-e.client.Closing():
	default:
		return
	}
	e.mu.Lock()
	jobs := maps.Clone(e.jobs)
	e.mu.Unlock()
	for done := range jobs {
		select {
		case <-done:
		case <-e.life.Done():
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
	if !e.candidate.IsLeader() {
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
	e.candidate.Close()
}
