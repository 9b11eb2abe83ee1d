package baton_test

import (
	"context"
	"testing"

	"baton.example/baton"
)

func TestAViewReportsWhetherItIsCurrent(t *testing.T) {
	ctx, s := start(t)
	p := newProxy(t, s)
	lines, logger := newLog()
	following, stop := context.WithCancel(ctx)
	defer stop()
	view := must(baton.NewView(p.client(t, baton.Options{Logger: logger}).Config(following, "app/")))(t)
	equal(t, view.IsCurrent(), true)

	p.set("/v1/follow", badGateway)
	p.CloseClientConnections()
	contains(t, receive(t, lines), "is not current")
	equal(t, view.IsCurrent(), false)

	must(s.Client.Put(ctx, "app/k", []byte("v")))(t)
	p.set("/v1/follow", nil)
	contains(t, receive(t, lines), "is current again")
	equal(t, view.IsCurrent(), true)
	equal(t, view.Current().Values["k"], "v")

	stop()
	eventually(t, "the view has ended", func() bool { return view.Err() != nil })
	equal(t, view.IsCurrent(), false)
	equal(t, len(lines), 0)
}

func TestAViewRestartsAfterAPanicOfItsSequence(t *testing.T) {
	ctx, s := start(t)
	lines, logger := newLog()
	c := s.NewClient(baton.Options{Logger: logger})
	view := must(baton.NewView(func(yield func(string, error) bool) {
		for config, err := range c.Config(ctx, "app/") {
			if config.Values["k"] == "bad" {
				panic("boom")
			}
			if !yield(config.Values["k"], err) {
				return
			}
		}
	}))(t)
	must(c.Put(ctx, "app/k", []byte("bad")))(t)
	contains(t, receive(t, lines), "boom")
	equal(t, view.IsCurrent(), false)
	must(c.Put(ctx, "app/k", []byte("good")))(t)
	contains(t, receive(t, lines), "is current again")
	equal(t, view.Current(), "good")
}
