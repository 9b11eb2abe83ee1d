package baton

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The kinds of [Error]. Test for them with [errors.Is].
var (
	// ErrBusy means that the resource was not available in time. An acquisition that meets an outage
	// fails with [ErrUnavailable] instead.
	ErrBusy = errors.New("busy")
	// ErrLost means that a hold or a job's claim has ended. [Error.Code] has the cause.
	ErrLost = errors.New("lost")
	// ErrDeadlock means that waiting would deadlock. The message describes the cycle.
	ErrDeadlock = errors.New("deadlock")
	// ErrDenied means that the credentials are wrong or missing, or that the user lacks a permission.
	ErrDenied = errors.New("denied")
	// ErrUnavailable means that no endpoint served the call, which had no effect.
	ErrUnavailable = errors.New("unavailable")
	// ErrOutcomeUnknown means that a write may or may not have taken effect.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrUnsupported means that the cluster is older than this client supports, or is not Baton.
	ErrUnsupported = errors.New("unsupported")
	// ErrInvalid means that an option or argument is invalid.
	ErrInvalid = errors.New("invalid")
	// ErrNotFound means that the key or other object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the request conflicts with the stored state, such as a semaphore's limit.
	ErrConflict = errors.New("conflict")
	// ErrQuotaExceeded means that a quota or the store's size limit would be exceeded.
	ErrQuotaExceeded = errors.New("quota exceeded")
	// ErrQueueFull means that the queue's capacity would be exceeded.
	ErrQueueFull = errors.New("queue full")
	// ErrJobDead means that the awaited job was dead-lettered. The message has its last error.
	ErrJobDead = errors.New("job dead-lettered")
	// ErrClosed means that the client or the registration has been closed.
	ErrClosed = errors.New("closed")
)

// LossCode is the machine-readable cause of a loss.
type LossCode string

// The causes of a loss. A newer server may report others.
const (
	LossSessionExpired   LossCode = "SESSION_EXPIRED"   // The session has expired, or was closed or revoked.
	LossRenewalFailed    LossCode = "RENEWAL_FAILED"    // The session was not renewed before its deadline.
	LossSuspended        LossCode = "SUSPENDED"         // The session is suspended; see [Hold.Resume].
	LossReleased         LossCode = "RELEASED"          // The hold was released, by its holder or by another client.
	LossReplaced         LossCode = "REPLACED"          // Another client has replaced or removed the registration.
	LossTimeLimit        LossCode = "TIME_LIMIT"        // The job has reached its time limit, or the hold its [MaxHold].
	LossPermissionDenied LossCode = "PERMISSION_DENIED" // The user was deleted or has lost a permission.
	LossJobRemoved       LossCode = "JOB_REMOVED"       // The job was acknowledged, cancelled or purged.
	LossClaimEnded       LossCode = "CLAIM_ENDED"       // The job is no longer claimed with this fencing token.
)

// Error is the type of this package's errors. The exception is a call that its context ends without any effect or
// failure, which returns the context's error.
type Error struct {
	// Kind is one of the Err variables, or nil for the reason ALREADY_APPLIED.
	Kind error
	// Message describes the failure.
	Message string
	// Reason is the server's machine-readable reason, such as "QUEUE_FULL". Empty if the client detected the failure.
	Reason string
	// Code is the cause of the loss if Kind is [ErrLost].
	Code LossCode
	// RetryAfter is the time until a busy rate limiter has the permits.
	RetryAfter time.Duration

	cause error
	// inDoubt is set if an attempt of the call may have taken effect, or may still do so.
	inDoubt bool
	// isNamed is set if the message names a resource. A nested hold keeps the name of the lost one.
	isNamed bool
}

// Error returns the kind and the message.
func (e *Error) Error() string {
	if e.Kind == nil {
		return "baton: " + e.Message
	}
	return fmt.Sprintf("baton: %v: %s", e.Kind, e.Message)
}

// Is reports whether target is the error's kind.
func (e *Error) Is(target error) bool {
	return target == e.Kind || target == errNotRenewed && (e.Code == LossSuspended || e.Code == LossRenewalFailed)
}

// errNotRenewed matches a loss that an outage has caused. errors.As sees only the first [Error].
var errNotRenewed = errors.New("not renewed")

// Unwrap returns the underlying error, if any, such as that of the call's context.
func (e *Error) Unwrap() error { return e.cause }

func newError(kind error, format string, args ...any) *Error {
	return &Error{Kind: kind, Message: fmt.Sprintf(format, args...)}
}

func lostError(code LossCode, message string) *Error {
	return &Error{Kind: ErrLost, Code: code, Message: message}
}

// about returns a copy of the error whose message names the resource.
func (e *Error) about(kind, name string) *Error {
	if e.isNamed {
		return e
	}
	named := *e
	named.isNamed = true
	if !strings.Contains(e.Message, strconv.Quote(name)) {
		named.Message += fmt.Sprintf(" (%s %q)", kind, name)
	}
	return &named
}

// withLoss returns an error that matches both the result of some work and the loss that the work has suffered, if any.
func withLoss(result, loss error) error {
	switch {
	case loss == nil, errors.Is(result, ErrLost):
		return result
	case result == nil:
		return loss
	}
	return errors.Join(loss, result)
}

func closedError() *Error { return newError(ErrClosed, "the client is closed") }

// detailsOf returns err as an [Error], or the zero value. It does not unwrap, because the cause of a caller's context can
// be the error of an unrelated call or session.
func detailsOf(err error) Error {
	if e, ok := err.(*Error); ok {
		return *e
	}
	return Error{}
}

func isOutage(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)
}

func reasonOf(err error) string { return detailsOf(err).Reason }

// contextError returns nil while ctx is alive, and then an error that matches both its error and its cause.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(cause, err):
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// waitError converts the error of a wait that has reached its context's deadline into [ErrBusy],
// unless the wait has met an outage.
func waitError(err error, format string, args ...any) error {
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || isOutage(err) {
		return err
	}
	return &Error{Kind: ErrBusy, Message: fmt.Sprintf(format, args...), cause: context.DeadlineExceeded}
}
