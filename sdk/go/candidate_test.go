package baton_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"baton.example/baton"
)

func awaitWaiters(ctx context.Context, t *testing.T, e *baton.Election, count int) (waiters []baton.Participant) {
	t.Helper()
	eventually(t, "the candidates wait", func() bool {
		waiters = must(e.Status(ctx))(t).Waiters
		return len(waiters) == count
	})
	return waiters
}

func TestACandidateCampaignsAgainUntilItIsClosed(t *testing.T) {
	ctx, s := start(t)
	e, changes := s.Client.Election("e"), make(chan bool, 10)
	c := e.Candidate(ctx, "me", func(isLeader bool) { changes <- isLeader })
	for _, end := range []func(*baton.Hold){
		func(h *baton.Hold) { s.Revoke(h) },
		func(*baton.Hold) { c.Resign(ctx) },
		func(*baton.Hold) { c.Close() },
	} {
		end(must(c.WaitForLeadership(ctx))(t))
		equal(t, []bool{receive(t, changes), receive(t, changes)}, []bool{true, false})
	}
	equal(t, c.IsLeader(), false)
	is(t, errorOf(c.WaitForLeadership(ctx)), baton.ErrClosed)
	equal(t, must(e.Leader(ctx))(t), nil)
}

func TestAHandoverIsAReleaseAndARefusedOneKeepsTheLeadership(t *testing.T) {
	ctx, s := start(t)
	e := s.Client.Election("e")
	h := must(e.Campaign(ctx, "leader"))(t)
	second := s.NewClient(baton.Options{}).Election("e").Candidate(ctx, "second", nil, baton.CandidatePriority(2))
	s.NewClient(baton.Options{}).Election("e").Candidate(ctx, "first", nil, baton.CandidatePriority(0))
	waiters := awaitWaiters(ctx, t, e, 2)
	equal(t, *waiters[0].Priority, 0)

	is(t, h.HandOver(ctx, baton.Participant{Value: "absent"}), baton.ErrConflict)
	ok(t, h.Check())
	ok(t, h.HandOver(ctx, waiters[1]))
	ok(t, h.Release(ctx))
	ok(t, must(second.WaitForLeadership(ctx))(t).Put(ctx, "fenced", nil))
}

func TestAHandoverInDoubtIsALoss(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	h := must(p.client(t, baton.Options{}).Election("e").Campaign(ctx, "leader"))(t)
	calling, cancel := context.WithCancel(ctx)
	defer cancel()
	during := make(chan error, 1)
	p.once("/v1/hand-over", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		during <- h.Check()
		cancel()
		hang(w, r, forward)
	})
	is(t, h.HandOver(calling, baton.Participant{Value: "next"}), baton.ErrOutcomeUnknown)
	is(t, receive(t, during), baton.ErrLost)
	is(t, h.Release(ctx), baton.ErrLost)
}

func TestACandidateKeepsItsSuccessorOutDuringTheStopMargin(t *testing.T) {
	ctx, s := start(t)
	const limit, margin = 100 * time.Millisecond, 1500 * time.Millisecond
	changes, began := make(chan bool, 10), time.Now()
	e := s.NewClient(baton.Options{StopMargin: margin}).Election("e")
	e.Candidate(ctx, "me", func(isLeader bool) { changes <- isLeader }, baton.MaxHold(limit))
	receive(t, changes)
	must(s.Client.Election("e").Campaign(ctx, "successor"))(t)
	equal(t, time.Since(began) >= limit+margin, true)
}

func TestACampaignWithAPriorityCarriesAnUnconfirmedRelease(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	e := p.client(t, baton.Options{}).Patient().Election("e")
	h := must(e.Campaign(ctx, "me", baton.CandidatePriority(1)))(t)
	releaseInVain(t, p, h)
	must(e.Campaign(ctx, "me", baton.CandidatePriority(1)))(t)
}

func TestACandidateReleasesItsTermAfterOnChangeHasReturned(t *testing.T) {
	ctx, s := start(t)
	for name, end := range map[string]func(*baton.Client, *baton.Candidate){
		"resign":       func(_ *baton.Client, c *baton.Candidate) { c.Resign(ctx) },
		"close":        func(_ *baton.Client, c *baton.Candidate) { c.Close() },
		"close client": func(client *baton.Client, _ *baton.Candidate) { _ = client.Close() },
	} {
		client, terms, write := s.NewClient(baton.Options{}), make(chan *baton.Hold, 1), make(chan error, 1)
		var c *baton.Candidate
		c = client.Election(name).Candidate(ctx, "me", func(isLeader bool) {
			if !isLeader && len(terms) > 0 {
				h := <-terms
				end(client, c) // Must not wait for this call.
				write <- h.Put(ctx, "fenced", nil)
			}
		})
		h := must(c.WaitForLeadership(ctx))(t)
		terms <- h
		end(client, c)
		equal(t, len(write), 1)
		ok(t, <-write)
		is(t, h.Check(), baton.ErrLost)
	}
}
