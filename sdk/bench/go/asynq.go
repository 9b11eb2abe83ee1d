package main

import (
	"context"

	"github.com/hibiken/asynq"
)

func init() { queues["redis"] = asynqQueue }

func asynqQueue(url, name string) jobQueue {
	redis, err := asynq.ParseRedisURI(url)
	check(err)
	client := asynq.NewClient(redis)
	return jobQueue{
		push: func() error {
			_, err := client.Enqueue(asynq.NewTask("job", payload), asynq.Queue(name))
			return err
		},
		work: func(ctx context.Context, concurrency int) {
			config := asynq.Config{Concurrency: concurrency, Queues: map[string]int{name: 1}, LogLevel: asynq.WarnLevel}
			server := asynq.NewServer(redis, config)
			check(server.Start(asynq.HandlerFunc(func(context.Context, *asynq.Task) error { return nil })))
			<-ctx.Done()
			server.Shutdown()
		},
	}
}
