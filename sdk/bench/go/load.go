package main

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"baton.example/baton"
)

var payload = bytes.Repeat([]byte("x"), 100)

type jobQueue struct {
	push func() error
	// work runs a worker until ctx ends.
	work func(ctx context.Context, concurrency int)
}

// asynq.go adds its own entry, so that this file can be vetted without downloading asynq.
var queues = map[string]func(url, name string) jobQueue{"baton": batonQueue}

func batonQueue(url, name string) jobQueue {
	client, err := baton.New(baton.Options{Endpoints: []string{url}})
	check(err)
	queue := client.Queue(name)
	return jobQueue{
		push: func() error {
			_, err := queue.Push(context.Background(), payload)
			return err
		},
		work: func(ctx context.Context, concurrency int) {
			handler := func(context.Context, *baton.Job[[]byte]) error { return nil }
			check(baton.Work(ctx, queue, handler, baton.Concurrency(concurrency)))
		},
	}
}

func load(system, url, name string) {
	queue := sync.OnceValue(func() jobQueue { return queues[system](url, name) })
	newLock := sync.OnceValue(func() lockFactory { return locks[system](url) })
	var calls atomic.Int64
	var running sync.WaitGroup
	var stops []context.CancelFunc
	start := func(run func(context.Context)) {
		ctx, stop := context.WithCancel(context.Background())
		stops = append(stops, stop)
		running.Go(func() { run(ctx) })
	}
	repeat := func(call func() error) {
		start(func(ctx context.Context) {
			for ctx.Err() == nil {
				check(call())
				calls.Add(1)
			}
		})
	}

	for {
		var command string
		var concurrency int
		if _, err := fmt.Scanln(&command, &concurrency); err != nil {
			return
		}
		switch command {
		case "work":
			start(func(ctx context.Context) { queue().work(ctx, concurrency) })
		case "push":
			for range concurrency {
				repeat(queue().push)
			}
		case "lock":
			for caller := range concurrency {
				lock := newLock()(fmt.Sprintf("%s/%d", name, caller))
				repeat(func() error {
					unlock, err := lock(context.Background())
					check(err)
					return unlock(context.Background())
				})
			}
		case "stop":
			for _, stop := range stops {
				stop()
			}
			stops = nil
			running.Wait()
		}
		fmt.Println(calls.Load())
	}
}
