// Command example is an HTTP service that exports under a lock, and cleans up while it is the leader.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"baton.example/baton"
)

var replica = cmp.Or(os.Getenv("REPLICA"), "local")

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	client, err := baton.New(baton.Options{})
	if err != nil {
		return err
	}
	defer client.Close() // after the server has finished its requests

	http.HandleFunc("POST /export", func(w http.ResponseWriter, r *http.Request) {
		err := client.WithLock(r.Context(), "go.export", func(ctx context.Context, hold *baton.Hold) error {
			return work(ctx, "export", hold)
		}, baton.Timeout(10*time.Second))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "8080")}

	failed := make(chan error, 2)
	go func() { failed <- server.ListenAndServe() }()
	go func() { failed <- client.Lead(ctx, "go.cleanup", replica, cleanUp) }()
	if err = <-failed; ctx.Err() != nil {
		err = nil // the signal has ended Lead
	}
	return errors.Join(err, server.Shutdown(context.Background()))
}

func cleanUp(ctx context.Context, term *baton.Hold) error {
	for {
		if err := work(ctx, "cleanup", term); err != nil {
			return err
		}
	}
}

// work stands for a second of work that must not run in two places at once.
func work(ctx context.Context, task string, hold *baton.Hold) error {
	record("begin", task, hold)
	defer record("end", task, hold)
	for range 10 {
		if err := cmp.Or(hold.Check(), ctx.Err()); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	record("commit", task, hold)
	return nil
}

func record(event, task string, hold *baton.Hold) {
	fmt.Println("work", event, task, replica, hold.Token())
}
