package baton_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"baton.example/baton"
)

// Create one client per process. In the other examples, connect returns such a client.
func ExampleNew() {
	// Unset options come from the environment, such as BATON_USER and BATON_CACERT.
	client, err := baton.New(baton.Options{Endpoints: []string{"baton-0:2379", "baton-1:2379", "baton-2:2379"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
}

func ExampleClient_WithLock() {
	client := connect()
	defer client.Close()

	err := client.WithLock(context.Background(), "orders/42", func(ctx context.Context, hold *baton.Hold) error {
		// ctx ends if the lock is lost, and the write then fails. Send hold.Token() with writes to other systems.
		fmt.Println("holding", hold.Name())
		return hold.Put(ctx, "order-status/42", []byte("booked"))
	}, baton.Timeout(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding orders/42
}

func ExampleClient_TryLock() {
	ctx, client := context.Background(), connect()
	defer client.Close()

	hold, err := client.TryLock(ctx, "backup")
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Release(ctx)

	// Locks are not reentrant.
	if _, err := client.TryLock(ctx, "backup"); errors.Is(err, baton.ErrBusy) {
		fmt.Println("a backup is already running")
	}
	// Output: a backup is already running
}

func ExampleSemaphore_With() {
	client := connect()
	defer client.Close()

	exports := client.Semaphore("exports", 4)
	err := exports.With(context.Background(), func(ctx context.Context, hold *baton.Hold) error {
		fmt.Println("exporting with 2 of 4 permits")
		return nil
	}, baton.Permits(2))
	if err != nil {
		log.Fatal(err)
	}
	// Output: exporting with 2 of 4 permits
}

func ExampleClient_Lead() {
	client := connect()
	defer client.Close()

	err := client.Lead(context.Background(), "scheduler", "host-a", func(ctx context.Context, term *baton.Hold) error {
		// A long-running leader works until ctx ends. Lead then campaigns again.
		leader, err := client.Election("scheduler").Leader(ctx)
		if err == nil && leader != nil {
			fmt.Println(leader.Value, "leads")
		}
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: host-a leads
}

func ExampleWork() {
	client := connect()
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background()) // in a service, pass baton.StopOnSignals()
	defer stop()

	type Mail struct{ To string }
	mails := client.Queue("mails")
	if _, err := mails.Push(ctx, Mail{To: "ops@example.com"}); err != nil {
		log.Fatal(err)
	}

	err := baton.Work(ctx, mails, func(ctx context.Context, job *baton.Job[Mail]) error {
		fmt.Println("sending to", job.Payload.To)
		stop()
		return nil // acknowledges the job; an error retries it
	}, baton.Concurrency(8))
	if err != nil {
		log.Fatal(err)
	}
	// Output: sending to ops@example.com
}

func ExampleShardGroup_Run() {
	client := connect()
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	tenants := client.Shards("tenants", baton.ShardNames("eu"))
	err := tenants.Run(ctx, baton.ShardWorker{ID: "host-a"}, func(ctx context.Context, shard *baton.Shard) error {
		fmt.Println("serving", shard.ID())
		stop()
		<-ctx.Done() // a handoff, a loss or the worker's shutdown
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: serving eu
}

func ExampleRateLimiter_TryAcquire() {
	client := connect()
	defer client.Close()

	limiter := client.RateLimiter("sms", baton.Rate{Limit: 2, Period: time.Hour})
	for range 3 {
		switch err := limiter.TryAcquire(context.Background(), 1); {
		case err == nil:
			fmt.Println("sent")
		case errors.Is(err, baton.ErrBusy):
			fmt.Println("throttled")
		default:
			log.Fatal(err)
		}
	}
	// Output:
	// sent
	// sent
	// throttled
}

func ExampleService_Register() {
	ctx, client := context.Background(), connect()
	defer client.Close()

	billing := client.Service("billing")
	registration, err := billing.Register(ctx, baton.Instance{Address: "10.0.0.7:8080"})
	if err != nil {
		log.Fatal(err)
	}
	defer registration.Close()

	instances, err := billing.Find(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, instance := range instances {
		fmt.Println(instance.Address, instance.Status)
	}
	// Output: 10.0.0.7:8080 READY
}

func ExampleNewView() {
	ctx, client := context.Background(), connect()
	defer client.Close()
	if _, err := client.Put(ctx, "settings/log-level", []byte("debug")); err != nil {
		log.Fatal(err)
	}

	settings, err := baton.NewView(client.Config(ctx, "settings/"))
	if err != nil {
		log.Fatal(err)
	}
	// Current does no I/O. During an outage it returns the last snapshot, and IsCurrent is false.
	fmt.Println(settings.Current().Values["log-level"])
	// Output: debug
}
