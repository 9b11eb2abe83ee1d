// Orders is the Go side of the order pipeline. "orders place" reads orders from standard input, and "orders work" charges them
// and notifies the customers.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"baton.example/baton"
	batonotel "baton.example/baton/otel"
)

var commands = map[string]func(context.Context, *baton.Client) error{"place": placeAll, "work": work}

func main() {
	if len(os.Args) != 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: orders place | orders work")
	}
	if err := run(commands[os.Args[1]]); err != nil {
		log.Fatal(err)
	}
}

func run(command func(context.Context, *baton.Client) error) error {
	if err := startTracing(); err != nil {
		return err
	}
	client, err := baton.New(baton.Options{
		Timeout:        time.Minute, // how long a push is retried during a failover
		PushMiddleware: []baton.PushMiddleware{batonotel.Inject},
	})
	if err != nil {
		return err
	}
	defer client.Close()
	return command(context.Background(), client)
}
