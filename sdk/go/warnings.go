package baton

import (
	"slices"
	"sync"
)

// warningsMax is the number of texts that a client remembers.
const warningsMax = 256

// warnings has the server's latest warnings, so that a client logs each text once.
type warnings struct {
	mu     sync.Mutex
	recent []string
}

// add reports whether the text is new.
func (w *warnings) add(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.recent, text) {
		return false
	}
	w.recent = append(w.recent[max(len(w.recent)+1-warningsMax, 0):], text)
	return true
}

// warn logs the warning of a hold status, if any. The session must not be locked.
func (h *Hold) warn(text string) {
	if text != "" && h.s.t.warnings.add(text) {
		h.s.t.log.Warn("baton: "+text, h.kind, h.name)
	}
}
