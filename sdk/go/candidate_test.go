package baton_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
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
		equal(t, receive(t, changes), true)
		c.AwaitListener()
		end(must(c.WaitForLeadership(ctx))(t))
		equal(t, receive(t, changes), false)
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

func TestACandidateStopsItsWorkBeforeAHandover(t *testing.T) {
	ctx, s := start(t)
	e, leaders := s.Client.Election("e"), make(chan *baton.Leader, 10)
	c := s.NewClient(unhurried).Election("e").Candidate(ctx, "me", nil, baton.CandidatePriority(1), baton.OnTerm(func(isLeader bool, term *baton.Hold) {
		if !isLeader {
			_ = term.Release(ctx)
			leader, _ := e.Leader(ctx)
			leaders <- leader
		}
	}))
	h := must(c.WaitForLeadership(ctx))(t)
	e.Candidate(ctx, "next", nil, baton.CandidatePriority(1))
	e.Candidate(ctx, "chosen", nil, baton.CandidatePriority(2))
	awaitWaiters(ctx, t, e, 2)
	ok(t, h.HandOver(ctx, baton.Participant{Value: "chosen"}))
	equal(t, len(leaders), 1)
	equal(t, (<-leaders).Value, "me")
	equal(t, must(e.Leader(ctx))(t).Value, "chosen")
}

func TestACandidateRunsAgainAfterARefusedHandover(t *testing.T) {
	ctx, s := start(t)
	client, changes := s.NewClient(unhurried), make(chan bool, 10)
	c := client.Election("e").Candidate(ctx, "me", func(isLeader bool) { changes <- isLeader })
	first := must(c.WaitForLeadership(ctx))(t)
	is(t, first.HandOver(ctx, baton.Participant{Value: "absent"}), baton.ErrConflict)
	isLost(t, first.Check(), baton.LossReleased)
	equal(t, must(c.WaitForLeadership(ctx))(t).Token(), first.Token())
	equal(t, []bool{receive(t, changes), receive(t, changes), receive(t, changes)}, []bool{true, false, true})
	ok(t, client.Health(ctx).Err)
}

func TestAListenerThatWaitsForTheCallerDoesNotBlockIt(t *testing.T) {
	ctx, s := start(t)
	for name, end := range map[string]func(*baton.Candidate){
		"resign": func(c *baton.Candidate) { c.Resign(ctx) },
		"close":  (*baton.Candidate).Close,
	} {
		lines, logger := newLog()
		client, returned := s.NewClient(baton.Options{TTL: time.Hour, CloseTimeout: 100 * time.Millisecond, Logger: logger}), make(chan struct{})
		c := client.Election(name).Candidate(ctx, "me", func(isLeader bool) {
			if !isLeader {
				<-returned
			}
		})
		h := must(c.WaitForLeadership(ctx))(t)
		c.AwaitListener()
		end(c)
		contains(t, receive(t, lines), "listener")
		eventually(t, "the health check fails", func() bool { return errors.Is(client.Health(ctx).Err, baton.ErrBusy) })
		equal(t, must(s.Client.Election(name).Leader(ctx))(t).Token, h.Token())
		close(returned)
		eventually(t, "the client is healthy", func() bool { return client.Health(ctx).Healthy })
	}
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
		client, leaders := s.NewClient(baton.Options{}), make(chan *baton.Leader, 10)
		c := client.Election(name).Candidate(ctx, "me", func(isLeader bool) {
			if !isLeader {
				leader, _ := s.Client.Election(name).Leader(ctx)
				leaders <- leader
			}
		})
		h := must(c.WaitForLeadership(ctx))(t)
		c.AwaitListener()
		end(client, c)
		equal(t, len(leaders), 1)
		equal(t, (<-leaders).Token, h.Token())
		is(t, h.Check(), baton.ErrLost)
	}
}

func TestAListenerCanEndItsTerm(t *testing.T) {
	ctx, s := start(t)
	for name, end := range map[string]func(*baton.Candidate, *baton.Hold){
		"resign":  func(c *baton.Candidate, _ *baton.Hold) { c.Resign(ctx) },
		"close":   func(c *baton.Candidate, _ *baton.Hold) { c.Close() },
		"release": func(_ *baton.Candidate, h *baton.Hold) { _ = h.Release(ctx) },
	} {
		e, self, stopped := s.Client.Election(name), make(chan *baton.Candidate, 1), make(chan error, 10)
		var first sync.Once
		self <- e.Candidate(ctx, "me", nil, baton.OnTerm(func(isLeader bool, term *baton.Hold) {
			if first.Do(func() { end(<-self, term) }); !isLeader {
				stopped <- term.Check()
			}
		}))
		isLost(t, receive(t, stopped), baton.LossReleased)
	}
}

func TestTheReleaseOfATermWaitsForTheListener(t *testing.T) {
	ctx, s := start(t)
	leaders := make(chan *baton.Leader, 10)
	c := s.NewClient(unhurried).Election("e").Candidate(ctx, "me", func(isLeader bool) {
		if !isLeader {
			leader, _ := s.Client.Election("e").Leader(ctx)
			leaders <- leader
		}
	})
	h := must(c.WaitForLeadership(ctx))(t)
	ok(t, h.Release(ctx))
	equal(t, len(leaders), 1)
	equal(t, (<-leaders).Token, h.Token())
}

func TestASlowStartIsSignalledAndNotOvertakenByItsStop(t *testing.T) {
	ctx, s := start(t)
	terms, calls := make(chan *baton.Hold, 10), make(chan bool, 10)
	s.Client.Election("e").Candidate(ctx, "me", nil, baton.OnTerm(func(isLeader bool, term *baton.Hold) {
		if terms <- term; isLeader {
			<-term.Context().Done()
			_, _ = s.Client.Election("e").Leader(ctx)
		}
		calls <- isLeader
	}))
	term := receive(t, terms)
	s.Revoke(term)
	equal(t, []bool{receive(t, calls), receive(t, calls)}, []bool{true, false})
	equal(t, receive(t, terms) == term, true)
}

func TestAListenerThatPanicsEndsItsTermAndFailsTheHealthCheck(t *testing.T) {
	ctx, s := start(t)
	p, calls := newProxy(t, s), make(chan bool, 10)
	c, retry := p.client(t, baton.Options{}), make(chan struct{})
	var first sync.Once
	c.Election("e").Candidate(ctx, "me", func(isLeader bool) {
		calls <- isLeader
		first.Do(func() {
			p.set("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
				select {
				case <-retry:
					pass(w, r, forward)
				case <-r.Context().Done():
				}
			})
			panic("boom")
		})
	})
	equal(t, []bool{receive(t, calls), receive(t, calls)}, []bool{true, false})
	eventually(t, "the health check has the panic", func() bool { return strings.Contains(fmt.Sprint(c.Health(ctx).Err), "boom") })
	close(retry)
	equal(t, receive(t, calls), true)
	eventually(t, "the client is healthy", func() bool { return c.Health(ctx).Healthy })
}

var deny = reply(http.StatusForbidden, `{"code": 7, "message": "denied", "reason": "PERMISSION_DENIED"}`)

func TestARefusalEndsOnlyAForegroundCampaign(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	p.set("/v1/session/acquire", deny)
	c := p.client(t, unhurried)
	is(t, c.Lead(ctx, "e", "me", nothing), baton.ErrDenied)
	ok(t, c.Health(ctx).Err)

	candidate := c.Election("e").Candidate(ctx, "me", nil)
	is(t, errorOf(candidate.WaitForLeadership(ctx)), baton.ErrDenied)
	is(t, c.Health(ctx).Err, baton.ErrDenied)
	rival := must(s.Client.Election("e").Campaign(ctx, "rival"))(t)
	p.set("/v1/session/acquire", nil)
	eventually(t, "the waiting candidate is healthy", func() bool { return c.Health(ctx).Healthy })
	ok(t, rival.Release(ctx))
	eventually(t, "the candidate leads", candidate.IsLeader)
}

func TestAClosedCandidateNoLongerFailsTheHealthCheck(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(unhurried)
	candidate := c.Election("e").Candidate(ctx, "me", nil, baton.CandidatePriority(-1))
	is(t, errorOf(candidate.WaitForLeadership(ctx)), baton.ErrInvalid)
	candidate.Close()
	ok(t, c.Health(ctx).Err)
}

func TestACandidateNamesItselfExactlyWhileItLeads(t *testing.T) {
	ctx, s := start(t)
	rival := must(s.Client.Election("e").Campaign(ctx, "rival"))(t)
	e, stopping, proceed := s.NewClient(baton.Options{Label: "mine"}).Election("e"), make(chan bool, 10), make(chan struct{})
	defer close(proceed)
	c := e.Candidate(ctx, "me", func(isLeader bool) {
		if !isLeader {
			stopping <- true
			<-proceed
		}
	})
	equal(t, must(c.Leader(ctx))(t).Token, rival.Token())
	ok(t, rival.Release(ctx))
	h := must(c.WaitForLeadership(ctx))(t)
	ok(t, h.Proclaim(ctx, "moved"))
	equal(t, must(c.Leader(ctx))(t), &baton.Leader{Value: "moved", Token: h.Token(), Label: "mine"})

	go c.Resign(ctx)
	receive(t, stopping)
	equal(t, must(e.Leader(ctx))(t).Token, h.Token())
	equal(t, must(c.Leader(ctx))(t), nil)
}

func TestOnTermAppliesOnlyToACandidate(t *testing.T) {
	ctx, s := start(t)
	is(t, s.Client.Election("e").Lead(ctx, "me", nothing, baton.OnTerm(func(bool, *baton.Hold) {})), baton.ErrInvalid)
}
