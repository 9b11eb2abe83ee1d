package baton

import (
	"cmp"
	"time"
)

// jobProgressInterval is the minimum time between two writes of a job's progress.
const jobProgressInterval = time.Second

// JobProgress is the progress of a running job.
type JobProgress struct {
	Percent int
	Message string
}

// progressReport coalesces the progress of a claim.
type progressReport struct {
	// pending is the latest value, or nil once it is being sent.
	pending *JobProgress
	// sending is set while sendProgress runs.
	sending bool
}

// ReportProgress publishes the job's progress for [Queue.Job] until the attempt ends. It neither blocks nor fails: the
// worker writes the latest value in the background, at most once a second. It clamps percent to the range from 0 to 100,
// and truncates message to 1000 characters.
func (j *Job[T]) ReportProgress(percent int, message string) {
	c := j.claim
	if c == nil {
		return
	}
	c.s.lock()
	defer c.s.unlock()
	c.progress.pending = &JobProgress{min(max(percent, 0), 100), message}
	if !c.progress.sending {
		c.progress.sending = c.s.background.start(c.sendProgress)
	}
}

func (c *claim) sendProgress() {
	for progress := c.nextProgress(nil); progress != nil; {
		body := c.id.address(object{"progress": object{"percent": progress.Percent, "message": displayText(progress.Message)}})
		// The call outlives the handler, because aborting it would close a connection.
		_, err := c.s.call(c.s.ctx, request{path: "/v1/queue/progress", body: body}, nil)
		if err != nil {
			c.s.t.log.Debug("baton: cannot report progress", "queue", c.id.Queue, "job", c.id.ID, "error", err)
		}
		if !isOutage(err) {
			progress = nil
		}
		sleep(c.ctx(), jobProgressInterval)
		progress = c.nextProgress(progress)
	}
}

// nextProgress takes the pending value, or else the one that was not delivered. After a nil result the sender must exit.
func (c *claim) nextProgress(undelivered *JobProgress) (next *JobProgress) {
	c.s.lock()
	defer c.s.unlock()
	if c.ctx().Err() == nil {
		next = cmp.Or(c.progress.pending, undelivered)
	}
	c.progress = progressReport{sending: next != nil}
	return next
}
