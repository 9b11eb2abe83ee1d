package baton

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// shutdownPoll is how often Close looks at the activities. It polls because nothing announces the exit of a goroutine.
const shutdownPoll = 10 * time.Millisecond

// activity is something that Close waits for: a callback, a handler, a bare hold, or the loop of a worker, candidate or
// registration.
type activity struct {
	kind, name string
	// owned is nil for a loop.
	owned *ownership
	// goroutine runs the application's code. Empty if there is none, and for a handler, which has the client's [stackTag].
	goroutine string
	// bare marks a hold that the application releases itself.
	bare bool
	// stopTime is how long a loop may need to stop, even beyond the close timeout.
	stopTime time.Duration

	// idle marks a bare hold whose goroutine has exited or has called Close. Guarded by activities.mu.
	idle bool
}

// activities tracks a client's activities until the end of its shutdown.
type activities struct {
	mu          sync.Mutex
	byGoroutine map[string]map[*activity]bool
	sealed      bool
}

// begin registers an activity, for which the caller must call end. It reports false if Close has stopped waiting.
func (r *activities) begin(a *activity) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sealed {
		return false
	}
	if r.byGoroutine[a.goroutine] == nil {
		r.byGoroutine[a.goroutine] = map[*activity]bool{}
	}
	r.byGoroutine[a.goroutine][a] = true
	return true
}

func (r *activities) end(a *activity) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byGoroutine[a.goroutine], a)
	if len(r.byGoroutine[a.goroutine]) == 0 {
		delete(r.byGoroutine, a.goroutine)
	}
}

func (r *activities) has(goroutine string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byGoroutine[goroutine] != nil
}

// excuse stops waiting for the bare holds of a goroutine. It reports whether the goroutine has other activities.
func (r *activities) excuse(goroutine string) (busy bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := range r.byGoroutine[goroutine] {
		a.idle = a.bare
		busy = busy || !a.bare
	}
	return busy
}

// excuseExited stops waiting for the bare holds of goroutines that have exited. Finding them stops the world, so it does nothing
// while Close has other work to wait for, unless it is overdue.
func (r *activities) excuseExited(overdue bool) {
	var holders []string
	hasOtherWork := false
	r.mu.Lock()
	for goroutine, all := range r.byGoroutine {
		for a := range all {
			if a.bare && !a.idle {
				holders = append(holders, goroutine)
			}
			hasOtherWork = hasOtherWork || !a.bare
		}
	}
	r.mu.Unlock()
	if len(holders) == 0 || hasOtherWork && !overdue {
		return
	}
	live := liveGoroutines()
	for _, goroutine := range holders {
		if !live[goroutine] {
			r.excuse(goroutine)
		}
	}
}

// drain waits for the activities, and then refuses new ones. It returns the work that has outlasted the timeout.
func (r *activities) drain(timeout time.Duration) map[*ownership]*activity {
	began := now()
	for nextScan := began; ; time.Sleep(shutdownPoll) {
		started := now()
		elapsed := time.Duration(started - began)
		if started >= nextScan {
			r.excuseExited(elapsed >= timeout)
			// A scan stops the world, so scans get at most a twentieth of the time.
			nextScan = started + 20*(now()-started)
		}
		if running, sealed := r.seal(elapsed, timeout); sealed {
			return running
		}
	}
}

// seal refuses new activities if there is nothing to wait for, or no time left.
func (r *activities) seal(elapsed, timeout time.Duration) (running map[*ownership]*activity, sealed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := map[string]bool{}
	for goroutine, all := range r.byGoroutine {
		for a := range all {
			timeout = max(timeout, a.stopTime)
			if !a.idle {
				busy[goroutine] = true
			}
		}
	}
	if len(busy) > 0 && elapsed < timeout {
		return nil, false
	}
	r.sealed = true

	// Running work may rely on the bare holds of its goroutine, and on those that are nested in it.
	running = map[*ownership]*activity{}
	var idle []*activity
	for goroutine, all := range r.byGoroutine {
		for a := range all {
			if !busy[goroutine] {
				idle = append(idle, a)
			} else if a.owned != nil {
				running[a.owned] = a
			}
		}
	}
	for _, a := range idle {
		if slices.ContainsFunc(a.owned.enclosing, func(o *ownership) bool { return running[o] != nil }) {
			running[a.owned] = a
		}
	}
	return running, true
}

func (a *activity) String() string { return fmt.Sprintf("%s %q", a.kind, a.name) }
