package baton

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
)

// Membership is a presence in a group or a service. The client restores it after a session loss.
// It retries after any error, which [Client.Health] reports meanwhile.
type Membership struct {
	c          *Client
	kind, name string
	fields     object

	ctx     context.Context
	cancel  context.CancelCauseFunc
	updates chan update
	ended   chan struct{}

	// After start, only the maintaining goroutine uses these fields.
	hold     *Hold
	instance *Instance // nil in a group
	// inDoubt is set if a failed acquisition may have replaced the hold.
	inDoubt bool

	mu       sync.Mutex
	draining chan struct{} // closed while the instance is draining
}

// update asks the maintaining goroutine to change the instance.
type update struct {
	ctx    context.Context
	change func(*Instance)
	result chan error
}

func (m *Membership) start(ctx context.Context) error {
	life, end, err := m.c.beginLoop(context.Background(), &activity{})
	if err != nil {
		return err
	}
	m.ctx, m.cancel = context.WithCancelCause(life)
	m.updates, m.ended, m.draining = make(chan update), make(chan struct{}), make(chan struct{})
	if err := m.publish(ctx, m.instance); err != nil {
		end()
		return err
	}
	go func() {
		defer end()
		defer close(m.ended)
		m.maintain()
		_ = m.hold.Release(m.ctx)
	}()
	return nil
}

func (m *Membership) maintain() {
	retries := &retries{c: m.c, name: fmt.Sprintf("the registration in %s %q", m.kind, m.name)}
	defer retries.clear()
	for failures := 0; m.ctx.Err() == nil; {
		select {
		case <-m.ctx.Done():
		case u := <-m.updates:
			err := m.apply(u)
			if err == nil {
				retries.clear()
			}
			u.result <- err
		case <-m.hold.changed:
			m.mirrorDrain()
		case <-m.hold.ctx().Done():
			err := m.restore()
			if err == nil || m.ctx.Err() != nil {
				failures = 0
				retries.clear()
				continue
			}
			delay := backoff(failures)
			if !isTransient(err) {
				retries.fail(err)
				delay = retries.delay()
			}
			if failures == 0 || !isTransient(err) {
				m.c.t.log.Warn("baton: cannot register again; retrying", m.kind, m.name, "error", err)
			}
			sleep(m.ctx, delay)
			failures++
		}
	}
}

// endIfReplaced keeps two processes with the same ID from replacing each other forever.
func (m *Membership) endIfReplaced() error {
	if loss := m.hold.Check(); detailsOf(loss).Code == LossReplaced && !m.inDoubt {
		m.cancel(loss)
	}
	return context.Cause(m.ctx)
}

func (m *Membership) restore() error {
	if err := m.endIfReplaced(); err != nil {
		return err
	}
	return m.publish(m.ctx, m.instance)
}

func (m *Membership) apply(u update) error {
	if err := m.endIfReplaced(); err != nil {
		return err
	}
	instance := *m.instance
	u.change(&instance)
	return m.publish(u.ctx, &instance)
}

// publish acquires under a new ID and then releases the old one, so that discovery sees no gap.
func (m *Membership) publish(ctx context.Context, instance *Instance) error {
	a, old := m.c.acquisition(m.kind, m.name), m.hold
	maps.Copy(a.fields, m.fields)
	if instance != nil {
		published := *instance
		// The server forgets an operator's drain with the hold.
		if old != nil && old.Check() != nil && old.isDraining() && instance.Status == m.instance.Status {
			published.Status = StatusDraining
		}
		a.fields["instance"] = published.encode()
	}
	ctx, cancel := alsoUntil(ctx, m.ctx)
	defer cancel()
	h, err := a.acquire(ctx, context.Background())
	if err != nil {
		m.inDoubt = m.inDoubt || detailsOf(err).Kind != ErrInvalid
		return err
	}
	m.hold, m.instance, m.inDoubt = h, instance, false
	m.mirrorDrain()
	if old != nil {
		_ = old.release(allowance)
	}
	return nil
}

func (h *Hold) isDraining() bool {
	h.s.lock()
	defer h.s.unlock()
	return h.draining
}

func (m *Membership) mirrorDrain() {
	draining := m.hold.isDraining()
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.draining:
		if !draining {
			m.draining = make(chan struct{})
		}
	default:
		if draining {
			close(m.draining)
		}
	}
}

// Context returns a context that is cancelled when the membership ends for good. Its cause matches [ErrLost] if another
// client has replaced or removed the member, and otherwise [ErrClosed].
func (m *Membership) Context() context.Context { return m.ctx }

// Close leaves the group or service, and waits for the cluster like [Hold.Release]. It is idempotent.
func (m *Membership) Close() {
	m.cancel(newError(ErrClosed, "the registration is closed"))
	<-m.ended
}

// Registration is a registered instance of a service.
type Registration struct{ *Membership }

// Update replaces the published instance. An empty ID keeps the current one. Update fails with [ErrLost] if another client
// has replaced the registration.
func (r *Registration) Update(ctx context.Context, instance Instance) error {
	instance.Metadata = maps.Clone(instance.Metadata)
	return r.change(ctx, func(current *Instance) {
		instance.ID = cmp.Or(instance.ID, current.ID, current.Address)
		*current = instance
	})
}

// Drain tells clients to send no new requests to the instance.
func (r *Registration) Drain(ctx context.Context) error {
	return r.change(ctx, func(current *Instance) { current.Status = StatusDraining })
}

func (r *Registration) change(ctx context.Context, change func(*Instance)) error {
	u := update{ctx, change, make(chan error, 1)}
	select {
	case r.updates <- u:
		return <-u.result
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// Draining returns a channel that is closed once the instance is draining, for example after `batonctl service drain`.
// After the drain has been undone, a new call returns a new channel.
func (r *Registration) Draining() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.draining
}
