package batongocron

import (
	"context"
	"errors"
	"fmt"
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
	election *baton.Election
	value    string
	stop     context.CancelFunc
	stopped  chan struct{}

	mu   sync.Mutex
	hold *baton.Hold // nil while campaigning
	err  error       // why the last campaign failed
}

var _ gocron.Elector = (*Elector)(nil)

// NewElector campaigns in an election until the elector or the client is closed, and campaigns again after a loss. Other
// clients see value, such as the host name. The context limits only this call.
//
// The election has a leader when NewElector returns, so a job that starts immediately is not skipped by all schedulers.
func NewElector(ctx context.Context, client *baton.Client, election, value string) (*Elector, error) {
	name := "gocron/elections/" + escape(election)
	e := &Elector{election: client.Election(name), value: value, stopped: make(chan struct{})}
	hold, err := e.election.Campaign(ctx, value, baton.Timeout(0))
	if err != nil && !errors.Is(err, baton.ErrBusy) {
		return nil, err
	}
	e.hold = hold
	ctx, e.stop = context.WithCancel(context.Background())
	go e.run(ctx, hold)
	return e, nil
}

func (e *Elector) run(ctx context.Context, hold *baton.Hold) {
	defer close(e.stopped)
	for {
		if hold != nil {
			select {
			case <-hold.Context().Done():
			case <-ctx.Done():
			}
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

// IsLeader returns nil while this process leads, and otherwise an error that matches [ErrNotLeader]. It does no IO, but
// reads the clock like [baton.Hold.Check].
func (e *Elector) IsLeader(context.Context) error {
	e.mu.Lock()
	hold, err := e.hold, e.err
	e.mu.Unlock()
	if hold != nil {
		err = hold.Check()
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case hold == nil:
		return ErrNotLeader
	}
	return nil
}

// Close resigns and stops campaigning. Call it after the scheduler's Shutdown, so that no job is still running.
func (e *Elector) Close() {
	e.stop()
	<-e.stopped
}
