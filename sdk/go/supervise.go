package baton

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
)

// restartsMax is how often a session's task may restart without running for one TTL in between.
const restartsMax = 5

// supervise runs a task of the session, and restarts it after a panic or [runtime.Goexit]. If the task keeps failing, the
// session ends, so that it is never renewed without the other tasks.
func (s *session) supervise(name string, task func(), restarts int) {
	s.background.start(func() {
		began, returned := now(), false
		defer func() {
			if returned {
				return
			}
			failure := crashError(recover())
			if began.add(s.ttl).remaining() <= 0 {
				restarts = 0
			}
			// The log comes last, because the logger may be what exits the goroutine.
			if restarts == restartsMax {
				s.end(lostError(LossRenewalFailed, fmt.Sprintf("the session's %s task keeps failing", name)))
			} else if s.alive() {
				s.supervise(name, task, restarts+1)
			}
			s.t.log.Error("baton: a background task has failed", "session", s.hexID, "task", name, "error", failure)
		}()
		if restarts == 0 || sleep(s.ctx, backoff(restarts-1)) {
			task()
		}
		returned = true
	})
}

// crashError describes why a function has not returned, given the result of recover.
func crashError(recovered any) error {
	if recovered == nil {
		return errors.New("the goroutine has exited")
	}
	return &panicError{"panic: " + describe(recovered), string(debug.Stack())}
}

// describe formats a panic value. The fmt package survives a method that panics, but not if that panic's value does so too.
func describe(value any) (text string) {
	defer func() {
		if recover() != nil {
			text = fmt.Sprintf("a value of type %T", value)
		}
	}()
	return fmt.Sprint(value)
}

// chainMax limits the errors that one error may wrap. Only a cycle has more.
const chainMax = 10_000

// printable returns an application's error, or a substitute if inspecting it would panic, as with a nil pointer, or never end.
func printable(err error) (safe error) {
	if err == nil {
		return nil
	}
	defer func() {
		if value := recover(); value != nil {
			safe = fmt.Errorf("an error of type %T, which cannot be printed: %s", err, describe(value))
		}
	}()
	pending := []error{err}
	for i := 0; i < len(pending); i++ {
		if i == chainMax {
			return fmt.Errorf("an error of type %T, which wraps itself", err)
		}
		switch wrapper := pending[i].(type) {
		case interface{ Unwrap() error }:
			pending = append(pending, wrapper.Unwrap())
		case interface{ Unwrap() []error }:
			pending = append(pending, wrapper.Unwrap()...)
		}
	}
	// These calls reach the error's other methods.
	_, _, _ = err.Error(), errors.Is(err, errNoReason), overrideOf(err)
	return err
}

// panicError is a recovered panic.
type panicError struct{ message, stack string }

func (p *panicError) Error() string { return p.message + "\n" + p.stack }

// guardedHandler keeps a panic of the application's log handler out of the SDK's goroutines.
type guardedHandler struct{ inner slog.Handler }

func reportLoggerPanic(message string) {
	if value := recover(); value != nil {
		fmt.Fprintf(os.Stderr, "baton: the logger panicked on %q: %v\n", message, value)
	}
}

func (h guardedHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer reportLoggerPanic("Enabled")
	return h.inner.Enabled(ctx, level)
}

func (h guardedHandler) Handle(ctx context.Context, record slog.Record) error {
	defer reportLoggerPanic(record.Message)
	return h.inner.Handle(ctx, record)
}

func (h guardedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return guardedHandler{h.inner.WithAttrs(attrs)}
}

func (h guardedHandler) WithGroup(name string) slog.Handler {
	return guardedHandler{h.inner.WithGroup(name)}
}
