// Command driver executes the commands of the conformance runner through the SDK's public API. The protocol is described in
// sdk/conformance/README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"baton.example/baton"
)

type command struct {
	Op, Name, Outcome, Key, Value, Queue, Payload  string
	Group, Worker, Address, Run, Prefix, Message   string
	ID, Work, Target, Concurrency, Count, Attempts int
	Tenant, After                                  string
	PartOf                                         string `json:"part_of"`
	Revision                                       int64
	Shared, Election, Watch                        bool
	Priority, Limit                                *int
	Parts, Then                                    []string
	Try, Blind, Linger, Replace, Echo              bool
	Timeout                                        *int `json:"timeout_ms"`
	Stall                                          int  `json:"stall_ms"`
	BackgroundRelease                              bool `json:"background_release"`
	Grace                                          int  `json:"grace_ms"`
	Job                                            string
	AllowDeadParts                                 bool `json:"allow_dead_parts"`
}

type event map[string]any

// work is the body of a lock block, a leader's function, a job handler or a shard handler.
type work struct {
	// command and number identify the work in events.
	command, number int
	ctx             context.Context
	hold            *baton.Hold        // nil for a job or a shard
	shard           *baton.Shard       // nil for any other work
	job             *baton.Job[[]byte] // nil for any other work
	check           func() error
	isBare          bool
	finish          chan command
	// resumed has the context of a hold that has been resumed.
	resumed chan context.Context
	// nested has the commands to execute in the work's goroutine.
	nested chan func()
	// lastErr is the error of the last failed put or nest.
	lastErr atomic.Pointer[error]
}

type driver struct {
	client *baton.Client

	mu         sync.Mutex
	works      []*work
	cancels    map[int]context.CancelFunc
	candidates map[int]*baton.Candidate
}

var errBoom = errors.New("boom")

var errorNames = []struct {
	err  error
	name string
}{
	{errBoom, "Failed"},
	{baton.ErrLost, "Lost"},
	{baton.ErrHandoff, "Handoff"},
	{baton.ErrBusy, "Busy"},
	{baton.ErrDeadlock, "Deadlock"},
	{baton.ErrDenied, "Denied"},
	{baton.ErrUnavailable, "Unavailable"},
	{baton.ErrOutcomeUnknown, "OutcomeUnknown"},
	{baton.ErrUnsupported, "Unsupported"},
	{baton.ErrInvalid, "Invalid"},
	{baton.ErrClosed, "Closed"},
	{baton.ErrJobDead, "JobDead"},
	{baton.ErrNotFound, "NotFound"},
	{baton.ErrQueueFull, "QueueFull"},
	{baton.ErrQuotaExceeded, "QuotaExceeded"},
	{context.Canceled, "Cancelled"},
}

func main() {
	client, err := baton.New(baton.Options{})
	d := &driver{client: client, cancels: map[int]context.CancelFunc{}, candidates: map[int]*baton.Candidate{}}
	d.emit(withError(event{"event": "ready"}, err))
	if err != nil {
		return
	}
	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		// Registered before the next command is read, which may cancel this one.
		ctx, cancel := context.WithCancel(context.Background())
		d.cancels[c.ID] = cancel
		if c.Op == "cancel" {
			d.cancels[c.Target]()
		}
		go func() {
			done := event{"id": c.ID, "event": "done"}
			d.emit(withError(done, d.execute(ctx, c, done)))
		}()
	}
}

func withError(e event, err error) event {
	if err == nil {
		return e
	}
	e["error"], e["message"] = "Other", err.Error()
	for _, known := range errorNames {
		if errors.Is(err, known.err) {
			e["error"] = known.name
			break
		}
	}
	return e
}

func (d *driver) emit(e event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}

func (d *driver) work(number int) *work {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.works[number-1]
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (d *driver) execute(ctx context.Context, c command, done event) error {
	holdWork := func(ctx context.Context, h *baton.Hold) error {
		return d.run(c, &work{ctx: ctx, hold: h, check: h.Check}, h.Token(), event{})
	}
	switch c.Op {
	case "lock":
		var options []baton.AcquireOption
		if c.Try {
			options = append(options, baton.Timeout(0))
		} else if c.Timeout != nil {
			options = append(options, baton.Timeout(milliseconds(*c.Timeout)))
		}
		if c.Shared {
			options = append(options, baton.Shared())
		}
		if c.BackgroundRelease {
			options = append(options, baton.BackgroundRelease())
		}
		if c.Limit != nil {
			return d.client.Semaphore(c.Name, *c.Limit).With(ctx, holdWork, options...)
		}
		err := d.client.WithLock(ctx, c.Name, holdWork, options...)
		for _, name := range c.Then {
			if err == nil {
				err = d.client.WithLock(ctx, name, func(context.Context, *baton.Hold) error { return nil }, baton.BackgroundRelease())
			}
		}
		return err
	case "acquire":
		return d.acquire(ctx, c)
	case "resume":
		return d.resume(d.work(c.Work), done)
	case "name":
		done["name"] = baton.Name(c.Parts...)
	case "release":
		return d.work(c.Work).hold.Release(ctx)
	case "finish":
		d.work(c.Work).finish <- c
	case "check":
		time.Sleep(milliseconds(c.Stall))
		return d.work(c.Work).check()
	case "step":
		done["signalled"] = d.work(c.Work).hold.Context().Err() != nil
	case "put":
		return d.work(c.Work).put(ctx, c)
	case "nest":
		return d.nest(d.work(c.Work), c, done)
	case "lead":
		return d.client.Lead(ctx, c.Name, c.Value, holdWork)
	case "candidate":
		d.startCandidate(ctx, c)
	case "leader":
		return d.leader(ctx, c, done)
	case "observe":
		return d.observe(ctx, c)
	case "config":
		for config, err := range d.client.Config(ctx, c.Prefix) {
			if err != nil {
				return err
			}
			values := map[string]string{}
			maps.Copy(values, config.Values)
			d.emit(event{"id": c.ID, "event": "config", "values": values})
		}
	case "watch":
		for change, err := range d.client.WatchPrefix(ctx, c.Prefix, c.Revision) {
			if err != nil {
				return err
			}
			revision := strconv.FormatInt(change.Revision, 10)
			d.emit(event{"id": c.ID, "event": "change", "key": change.Key, "value": string(change.Value), "revision": revision})
		}
	case "push":
		return d.push(ctx, c, done)
	case "wait":
		return d.client.Queue(c.Queue).Wait(ctx, c.Job, nil)
	case "work":
		return d.runWorker(ctx, c)
	case "shards":
		handler := func(ctx context.Context, shard *baton.Shard) error {
			return d.run(c, &work{ctx: ctx, shard: shard, check: shard.Check}, shard.Token(), event{"shard": shard.ID()})
		}
		return d.client.Shards(c.Group, baton.ShardCount(c.Count)).Run(ctx, baton.ShardWorker{ID: c.Worker, Address: c.Address}, handler)
	case "shard_of":
		done["shard"] = baton.ShardOf(c.Key, c.Count)
	case "owner_of":
		owner, err := d.client.Shards(c.Group).OwnerOf(ctx, c.Key)
		if owner != nil {
			done["shard"], done["worker"], done["address"] = owner.Shard, owner.Worker, owner.Address
			done["token"] = strconv.FormatInt(owner.Token, 10)
		}
		return err
	case "cancel":
	case "close":
		return d.client.Close()
	case "health":
		return d.client.Health(ctx).Err
	case "stats":
		done["tasks"] = runtime.NumGoroutine()
	case "fork":
		if c.Linger {
			return exec.Command("sleep", "120").Start()
		}
		return exec.Command("true").Run()
	default:
		return fmt.Errorf("unknown op %q", c.Op)
	}
	return nil
}

func (d *driver) acquire(ctx context.Context, c command) (err error) {
	var h *baton.Hold
	switch {
	case c.Priority != nil:
		h, err = d.client.Election(c.Name).Campaign(ctx, c.Value, baton.CandidatePriority(*c.Priority))
	case c.Election:
		h, err = d.client.Election(c.Name).Campaign(ctx, c.Value)
	default:
		h, err = d.client.Lock(ctx, c.Name)
	}
	if err != nil {
		return err
	}
	w := &work{hold: h, check: h.Check, isBare: true}
	d.start(c, w, h.Token(), event{})
	if c.Watch {
		d.signalAfter(h.Context(), w)
	}
	return nil
}

func (d *driver) signalAfter(ctx context.Context, w *work) {
	context.AfterFunc(ctx, func() { d.emit(event{"id": w.command, "event": "signal", "work": w.number}) })
}

func (d *driver) resume(w *work, done event) error {
	ctx, err := w.hold.Resume()
	if err != nil {
		return err
	}
	done["token"] = strconv.FormatInt(w.hold.Token(), 10)
	if w.isBare {
		d.signalAfter(ctx, w)
	} else {
		w.resumed <- ctx
	}
	return nil
}

func (w *work) put(ctx context.Context, c command) (err error) {
	if w.shard != nil {
		err = w.shard.Put(ctx, c.Key, []byte(c.Value))
	} else {
		err = w.hold.Put(ctx, c.Key, []byte(c.Value))
	}
	return w.remember(err)
}

func (w *work) remember(err error) error {
	if err != nil {
		w.lastErr.Store(&err)
	}
	return err
}

// nest executes a command in the goroutine and the context of a work.
func (d *driver) nest(w *work, c command, done event) error {
	ctx := w.ctx
	if w.shard != nil {
		ctx = w.shard.Ownership()
	}
	result := make(chan error)
	w.nested <- func() {
		if c.Op = c.Run; c.Op == "close" {
			// As in an application, a direct call would wait for this work.
			go d.client.Close()
			<-d.client.Closing()
			result <- nil
		} else if c.Op != "" {
			result <- d.execute(ctx, c, done)
		} else {
			result <- d.client.WithLock(ctx, c.Name, func(context.Context, *baton.Hold) error { return nil })
		}
	}
	return w.remember(<-result)
}

func (d *driver) observe(ctx context.Context, c command) error {
	for leader, err := range d.client.Election(c.Name).Observe(ctx) {
		if err != nil {
			return err
		}
		e := event{"id": c.ID, "event": "leader"}
		if leader != nil {
			e["token"], e["value"] = strconv.FormatInt(leader.Token, 10), leader.Value
		}
		d.emit(e)
	}
	return nil
}

// start numbers a work and announces it.
func (d *driver) start(c command, w *work, token int64, started event) int {
	w.finish, w.nested, w.resumed = make(chan command, 1), make(chan func()), make(chan context.Context)
	d.mu.Lock()
	d.works = append(d.works, w)
	number := len(d.works)
	w.command, w.number = c.ID, number
	d.mu.Unlock()
	started["id"], started["event"], started["work"], started["token"] = c.ID, "started", number, strconv.FormatInt(token, 10)
	d.emit(started)
	return number
}

// run performs a work, which ends only on the command finish.
func (d *driver) run(c command, w *work, token int64, started event) error {
	number := d.start(c, w, token, started)
	var signal, lost <-chan struct{}
	if !c.Blind {
		signal = w.ctx.Done()
	}
	for {
		select {
		case <-signal:
			d.emit(event{"id": c.ID, "event": "signal", "work": number})
			signal = nil
			if w.shard != nil {
				lost = w.shard.Ownership().Done()
			}
		case <-lost:
			d.emit(event{"id": c.ID, "event": "lost", "work": number})
			lost = nil
		case w.ctx = <-w.resumed:
			signal = w.ctx.Done()
		case execute := <-w.nested:
			execute()
		case finish := <-w.finish:
			return w.conclude(finish)
		}
	}
}

// conclude returns the result that the command finish asks for.
func (w *work) conclude(finish command) error {
	switch {
	case finish.Outcome == "rethrow":
		return *w.lastErr.Load()
	case finish.Outcome == "wrap":
		return errors.Join(fmt.Errorf("a child task has failed: %w", *w.lastErr.Load()))
	case finish.Outcome == "stop":
		return w.ctx.Err()
	case w.job != nil:
		return concludeJob(w.ctx, w.job, finish)
	case finish.Outcome == "fail":
		return errBoom
	}
	return nil
}
