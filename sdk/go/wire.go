package baton

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"unicode/utf8"
)

// object is a JSON request body.
type object map[string]any

// encode returns the JSON form of a request. It rejects invalid UTF-8, which encoding/json would silently replace, so
// that two different names would refer to one resource.
func encode(body object) ([]byte, error) {
	if err := checkText("request", body); err != nil {
		return nil, err
	}
	return json.Marshal(body)
}

func checkText(field string, value any) error {
	switch value := value.(type) {
	case string:
		if !utf8.ValidString(value) {
			return newError(ErrInvalid, "%s %q must be valid UTF-8", field, value)
		}
	case []string:
		return checkEach(field, value)
	case []object:
		return checkEach(field, value)
	case map[string]string:
		for name, text := range value {
			if err := checkEach(field, []string{name, text}); err != nil {
				return err
			}
		}
	case object:
		for name, member := range value {
			if err := checkText(name, member); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkEach[T any](field string, values []T) error {
	for _, value := range values {
		if err := checkText(field, value); err != nil {
			return err
		}
	}
	return nil
}

// The server's reasons that the client acts on.
const (
	reasonAlreadyApplied  = "ALREADY_APPLIED"
	reasonAuthNotEnabled  = "AUTH_NOT_ENABLED"
	reasonBusy            = "BUSY"
	reasonNotHeld         = "NOT_HELD"
	reasonOverloaded      = "OVERLOADED"
	reasonSessionExpired  = "SESSION_EXPIRED"
	reasonStaleHoldID     = "STALE_HOLD_ID"
	reasonSuperseded      = "SUPERSEDED"
	reasonUnauthenticated = "UNAUTHENTICATED"
	reasonUnsupported     = "UNSUPPORTED"
)

// kindOfReason omits the reasons that leave the outcome unknown, such as INTERNAL and those of future releases.
var kindOfReason = map[string]error{
	"AUTH_FAILED":         ErrDenied,
	"CONFLICT":            ErrConflict,
	"DEADLOCK":            ErrDeadlock,
	"INVALID_ARGUMENT":    ErrInvalid,
	"NOT_FOUND":           ErrNotFound,
	reasonAlreadyApplied:  nil,
	reasonAuthNotEnabled:  ErrDenied,
	reasonStaleHoldID:     ErrConflict,
	"PERMISSION_DENIED":   ErrDenied,
	"QUEUE_FULL":          ErrQueueFull,
	"QUOTA_EXCEEDED":      ErrQuotaExceeded,
	reasonBusy:            ErrBusy,
	reasonNotHeld:         ErrLost,
	reasonOverloaded:      ErrUnavailable,
	reasonSessionExpired:  ErrLost,
	reasonUnauthenticated: ErrDenied,
	"UNAVAILABLE":         ErrUnavailable,
	reasonUnsupported:     ErrUnsupported,
}

type wireError struct {
	Code    int
	Message string
	Reason  string
}

func (w wireError) toError() *Error {
	e := &Error{Kind: ErrOutcomeUnknown, Message: w.Message, Reason: cmp.Or(w.Reason, "INTERNAL")}
	if kind, known := kindOfReason[e.Reason]; known {
		e.Kind = kind
	}
	switch e.Reason {
	case reasonSessionExpired:
		e.Code = LossSessionExpired
	case reasonNotHeld:
		e.Code = LossReleased
	}
	return e
}

// parseFailure interprets a response whose status is not 200. The result is an [*Error] only if the response tells
// what happened to the request.
func parseFailure(req request, status int, body []byte) error {
	var unary wireError
	var stream struct{ Error wireError }
	// Each body has only one of the two shapes, and a proxy's body has neither.
	_, _ = json.Unmarshal(body, &unary), json.Unmarshal(body, &stream)
	failure := unary
	if stream.Error != (wireError{}) {
		failure = stream.Error
	}
	const lastGRPCCode = 16
	switch {
	case failure.Reason != "" && failure.Code >= 1 && failure.Code <= lastGRPCCode:
		return failure.toError()
	case status == http.StatusNotFound && req.isNative() && !req.served:
		message := "the server does not serve " + req.path + "; check that it is a Baton member"
		return wireError{Reason: reasonUnsupported, Message: message}.toError()
	case status == http.StatusRequestEntityTooLarge:
		// A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
		const advice = " (HTTP status 413); send less data, or raise the proxy's limit, such as nginx's client_max_body_size"
		return wireError{Reason: "INVALID_ARGUMENT", Message: "a proxy refused the request to " + req.path + " as too large" + advice}.toError()
	}
	return fmt.Errorf("HTTP status %d: %.100q", status, body)
}

// wireLoss is the message Lost.
type wireLoss struct {
	Reason string
	Code   LossCode
}

func (w wireLoss) toError() *Error {
	// This code ends only a wait, like the same refusal of Acquire.
	if w.Code == "NAME_COLLISION" {
		return wireError{Reason: "CONFLICT", Message: w.Reason}.toError()
	}
	return lostError(w.Code, w.Reason)
}

// wireHeader is the header of an etcd response.
type wireHeader struct {
	Revision int64  `json:",string"`
	Cluster  string `json:"cluster_id"`
}
