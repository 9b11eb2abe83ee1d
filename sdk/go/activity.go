package baton

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"baton.example/baton/internal/fixture"
)

// shutdownPoll is how often Close looks at the activities, so that their end need not wake it.
const shutdownPoll = 10 * time.Millisecond

// activity is something that Close waits for: a run of a callback or handler, a bare hold, or the
// loop of a worker, candidate or registration.
type activity struct {
	kind, name string
	// owned is nil for a loop.
	owned *ownership
	// stopTime is how long a loop may need to stop, even beyond the close timeout.
	stopTime time.Duration
}

func (a *activity) isBare() bool { return a.owned != nil && a.owned.bare }

// isInUse reports whether the activity has a hold, job or shard whose release has not begun.
func (a *activity) isInUse() bool {
	if a.owned == nil {
		return false
	}
	a.owned.s.mu.Lock()
	defer a.owned.s.mu.Unlock()
	return a.owned.hold == nil || a.owned.hold.released == nil
}

func (a *activity) String() string { return fmt.Sprintf("%s %q", a.kind, a.name) }

// activities tracks a client's activities until the end of its shutdown.
type activities struct {
	mu     sync.Mutex
	all    map[*activity]bool
	sealed bool
}

// begin registers an activity, for which the caller must call end. It reports false if Close has
// stopped waiting for runs.
func (r *activities) begin(a *activity) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.sealed {
		r.all[a] = true
	}
	return !r.sealed
}

func (r *activities) end(a *activity) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, a)
}

// awaitRuns waits for all activities but bare holds, and then refuses new ones. It returns the rest
// of the timeout.
func (r *activities) awaitRuns(timeout time.Duration) (left time.Duration) {
	for began := now(); ; time.Sleep(shutdownPoll) {
		if elapsed := time.Duration(now() - began); r.seal(elapsed, timeout) {
			return timeout - elapsed
		}
	}
}

// seal refuses new activities if there is no run to wait for, or no time left.
func (r *activities) seal(elapsed, timeout time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	isRunning := false
	for a := range r.all {
		isRunning, timeout = isRunning || !a.isBare(), max(timeout, a.stopTime)
	}
	r.sealed = !isRunning || elapsed >= timeout
	return r.sealed
}

// awaitBareHolds signals the bare holds, and waits for their release for up to one stop margin.
func (r *activities) awaitBareHolds(timeout time.Duration) {
	signal := &Error{Kind: ErrLost, Code: LossReleased, Message: "the client is closing", cause: ErrClosed}
	var margin time.Duration
	for _, a := range r.inUse() {
		if a.isBare() {
			a.owned.dismiss(signal.about(a.kind, a.name))
			margin = max(margin, a.owned.s.stopMargin)
		}
	}
	for due := now().add(min(margin, timeout)); due.remaining() > 0 && len(r.inUse()) > 0; {
		time.Sleep(shutdownPoll)
	}
}

func (r *activities) inUse() []*activity {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.all))
	r.mu.Unlock()
	return slices.DeleteFunc(all, func(a *activity) bool { return !a.isInUse() })
}

func init() {
	fixture.ForgetBareHolds = func(client any) {
		r := &client.(*Client).activities
		r.mu.Lock()
		defer r.mu.Unlock()
		maps.DeleteFunc(r.all, func(a *activity, _ bool) bool { return a.isBare() })
	}
}
