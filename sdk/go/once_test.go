package baton_test

import (
	"context"
	"net/http"
	"testing"

	"baton.example/baton"
)

func TestAFailedRunOnceTaskStartsOverAndACompletedOneDoesNot(t *testing.T) {
	ctx, s := start(t)
	once := s.Client.Once("task")
	run := func(result string, err error) ([]byte, error) {
		return once.Run(ctx, func(context.Context, *baton.Hold) ([]byte, error) { return []byte(result), err })
	}
	is(t, errorOf(run("", baton.ErrNotFound)), baton.ErrNotFound)
	is(t, errorOf(once.Get(ctx)), baton.ErrNotFound)
	equal(t, string(must(run("first", nil))(t)), "first")
	equal(t, string(must(run("second", nil))(t)), "first")
	equal(t, must(once.Forget(ctx))(t), true)
	equal(t, len(must(run("", nil))(t)), 0)
}

func TestARunOnceWaiterGetsAResultThatWasForgotten(t *testing.T) {
	ctx, s := start(t)
	p, once := newProxy(t, s), s.Client.Once("task")
	p.once("/v1/session/acquire", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		_, _ = once.Run(ctx, func(context.Context, *baton.Hold) ([]byte, error) { return []byte("first"), nil })
		_, _ = once.Forget(ctx)
		forward.ServeHTTP(w, r)
	})
	result := must(p.client(t, baton.Options{}).Patient().Once("task").Run(ctx, func(context.Context, *baton.Hold) ([]byte, error) {
		return []byte("second"), nil
	}))(t)
	equal(t, string(result), "first")
}
