package baton

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// signalGrace leaves a margin before Kubernetes kills a pod, 30 s after SIGTERM.
const signalGrace = 25 * time.Second

// StopOnSignals makes SIGTERM and SIGINT stop the worker as if its context had ended. [Grace] then defaults to 25 s, and a
// second signal ends it. One second later, the worker returns the jobs of the handlers that still run, without counting an
// attempt, and no longer waits for those handlers. The process must therefore exit once the worker has returned.
func StopOnSignals() WorkOption {
	return func(w *worker) error {
		w.stopsOnSignals = true
		return nil
	}
}

// handleSignals advances through the stages of a stop, until running ends.
func (w *worker) handleSignals(running context.Context, helpers *taskGroup, stop, endGrace, abandon func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	helpers.start(func() {
		defer signal.Stop(signals)
		if !await(running, signals) {
			return
		}
		stop()
		await(w.graceOver, signals)
		endGrace()
		if sleep(running, giveUpTime) {
			abandon()
		}
		// A further signal must not kill the process while the jobs are being returned.
		<-running.Done()
	})
}
