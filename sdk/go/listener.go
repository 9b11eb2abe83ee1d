package baton

import (
	"log/slog"
	"sync"
)

// listener passes values to the application in order, without blocking the sender. It has a goroutine only while it is busy.
type listener[T any] struct {
	log     *slog.Logger
	receive func(T)

	mu      sync.Mutex
	pending []T
	busy    bool
}

func (l *listener[T]) send(value T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, value)
	if !l.busy {
		l.busy = true
		go l.deliverNext()
	}
}

func (l *listener[T]) discard() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = nil
}

func (l *listener[T]) deliverNext() {
	l.mu.Lock()
	if l.busy = len(l.pending) > 0; !l.busy {
		l.mu.Unlock()
		return
	}
	value := l.pending[0]
	l.pending = l.pending[1:]
	l.mu.Unlock()
	// A new goroutine continues even after runtime.Goexit.
	defer func() { go l.deliverNext() }()
	defer logPanic(l.log, "a listener")
	l.receive(value)
}

// logPanic must be deferred directly.
func logPanic(log *slog.Logger, what string) {
	if value := recover(); value != nil {
		log.Error("baton: "+what+" has failed", "error", crashError(value))
	}
}
