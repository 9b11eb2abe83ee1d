package baton

import (
	"reflect"
	"runtime"
	"sync/atomic"
)

// stackTag identifies a client in the call stack of its handlers, as one frame for each bit. [Client.Close] has no context, and
// must still know whether a handler has called it. Unlike [goroutineID], a tag costs the handler only a few calls.
type stackTag uint64

var lastStackTag atomic.Uint64

// stackTagsUsed is set before the first handler runs. Until then, isOnStack skips the stack walk.
var stackTagsUsed atomic.Bool

func newStackTag() stackTag { return stackTag(lastStackTag.Add(1)) }

// run calls work with the tag on the stack. A goroutine must have at most one tag.
func (t stackTag) run(work func()) {
	switch {
	case t == 0:
		stackTagsUsed.Store(true)
		work()
	case t&1 == 0:
		tagZero(t>>1, work)
	default:
		tagOne(t>>1, work)
	}
}

//go:noinline
func tagZero(rest stackTag, work func()) { rest.run(work) }

//go:noinline
func tagOne(rest stackTag, work func()) { rest.run(work) }

// isOnStack reports whether the caller is inside run.
func (t stackTag) isOnStack() bool {
	if !stackTagsUsed.Load() {
		return false
	}
	callers := make([]uintptr, 64)
	count := runtime.Callers(0, callers)
	for ; count == len(callers); count = runtime.Callers(0, callers) {
		callers = make([]uintptr, 4*count)
	}
	zero, one := reflect.ValueOf(tagZero).Pointer(), reflect.ValueOf(tagOne).Pointer()
	var found stackTag
	for frames, more := runtime.CallersFrames(callers[:count]), true; more; {
		var frame runtime.Frame
		// An inlined call has the entry of its caller, but no Func.
		switch frame, more = frames.Next(); {
		case frame.Func == nil:
		case frame.Entry == zero:
			found <<= 1
		case frame.Entry == one:
			found = found<<1 | 1
		}
	}
	return found == t
}
