package baton

import (
	"errors"
	"sync"
	"time"
)

// outboxDelayMax limits how long acknowledgements wait for a claim that is slow to respond.
const outboxDelayMax = 250 * time.Millisecond

var errSendSeparately = errors.New("the acknowledgement needs its own call")

// outbox has the acknowledgements that wait for a worker's next claim, so that one commit does both. The worker closes it
// before waiting for anything but a slot.
type outbox struct {
	mu     sync.Mutex
	isOpen bool
	held   []heldAcknowledgement
}

type heldAcknowledgement struct {
	*attempt
	result chan error
}

// acknowledge waits until a claim has acknowledged the job, or fails with errSendSeparately.
func (o *outbox) acknowledge(a *attempt) error {
	o.mu.Lock()
	if !o.isOpen || len(o.held) == claimBatchMax {
		o.mu.Unlock()
		return errSendSeparately
	}
	result := make(chan error, 1)
	o.held = append(o.held, heldAcknowledgement{a, result})
	o.mu.Unlock()
	notify(a.w.wake)
	return <-result
}

func (o *outbox) isEmpty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.held) == 0
}

// take removes all acknowledgements. The caller must send each one a result.
func (o *outbox) take() (held []heldAcknowledgement) {
	o.mu.Lock()
	defer o.mu.Unlock()
	held, o.held = o.held, nil
	return held
}

func (o *outbox) open() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isOpen = true
}

// close has the waiting and future acknowledgements sent separately.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, each := range o.held {
		each.result <- errSendSeparately
	}
	o.isOpen, o.held = false, nil
}
