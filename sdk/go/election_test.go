package baton_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"baton.example/baton"
)

func TestObserversSeeEachLeaderAndValue(t *testing.T) {
	ctx, s := start(t)
	election := s.Client.Election("e")
	next := pull(t, election.Observe(ctx))
	equal(t, next(), nil)

	h := must(election.Campaign(ctx, "first"))(t)
	equal(t, next().Token, h.Token())
	ok(t, h.Proclaim(ctx, "second"))
	equal(t, next().Value, "second")
	equal(t, must(election.Leader(ctx))(t).Value, "second")
	is(t, election.With(ctx, "rival", nothing, baton.Timeout(0)), baton.ErrBusy)

	ok(t, h.Release(ctx))
	equal(t, next(), nil)
	equal(t, must(election.Leader(ctx))(t), nil)
}

func TestLeadCampaignsAgainOnlyAfterTheWorkHasEnded(t *testing.T) {
	ctx, s := start(t)
	done := errors.New("done")
	var tokens []int64
	err := s.Client.Lead(ctx, "e", "me", func(term context.Context, h *baton.Hold) error {
		if tokens = append(tokens, h.Token()); len(tokens) == 2 {
			return done
		}
		s.Revoke(h)
		receive(t, term.Done())
		equal(t, must(s.Client.Election("e").Leader(ctx))(t), nil)
		return term.Err()
	})
	equal(t, err, done)
	equal(t, tokens[1] > tokens[0], true)
	equal(t, must(s.Client.Election("e").Leader(ctx))(t), nil)
}

func TestLeadCampaignsAgainAfterAReleaseHasStoppedTheWork(t *testing.T) {
	ctx, s := start(t)
	runs := 0
	ok(t, s.Client.Lead(ctx, "e", "me", func(term context.Context, h *baton.Hold) error {
		go h.Release(ctx)
		receive(t, term.Done())
		runs++
		return []error{term.Err(), h.Check(), nil}[runs-1]
	}))
	equal(t, runs, 3)
}

func TestCloseKeepsTheLeadershipUntilTheWorkHasEnded(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{})
	var closed <-chan error
	err := c.Lead(ctx, "e", "me", func(term context.Context, h *baton.Hold) error {
		closed = async(c.Close)
		receive(t, term.Done())
		ok(t, h.Put(ctx, "last-words", nil))
		return term.Err()
	})
	is(t, err, baton.ErrClosed)
	ok(t, receive(t, closed))
	equal(t, must(s.Client.Election("e").Leader(ctx))(t), nil)
}

func TestALeaderCanCloseItsClient(t *testing.T) {
	ctx, s := start(t)
	c := s.NewClient(baton.Options{})
	stopped := async(func() error {
		return c.Lead(ctx, "e", "me", func(term context.Context, h *baton.Hold) error {
			go c.Close()
			<-term.Done()
			return errors.Join(h.Put(ctx, "last-words", nil), term.Err())
		})
	})
	is(t, receive(t, stopped), baton.ErrClosed)
	must(s.Client.Get(ctx, "last-words"))(t)
}

func TestAFailedLeaderIsSignalledOneStopMarginBeforeItsSuccessorLeads(t *testing.T) {
	ctx, s := start(t)
	const margin = 1500 * time.Millisecond
	boom, terms := errors.New("boom"), make(chan *baton.Hold, 1)
	var failed time.Time
	result := async(func() error {
		return s.NewClient(baton.Options{StopMargin: margin}).Lead(ctx, "e", "me", func(_ context.Context, h *baton.Hold) error {
			failed = time.Now()
			terms <- h
			return boom
		})
	})
	term := receive(t, terms)
	must(s.Client.Election("e").Campaign(ctx, "successor"))(t)
	equal(t, time.Since(failed) >= margin, true)
	is(t, term.Context().Err(), context.Canceled)
	equal(t, receive(t, result), boom)
}

func TestAWaitingCandidateEndsWithItsContext(t *testing.T) {
	ctx, s := start(t)
	must(s.Client.Election("e").Campaign(ctx, "leader"))(t)
	campaigning, cancel := context.WithCancel(ctx)
	candidate := async(func() error { return s.Client.Lead(campaigning, "e", "me", nothing) })
	awaitLine(t, s, "e", 2)
	cancel()
	equal(t, receive(t, candidate), context.Canceled)
}
