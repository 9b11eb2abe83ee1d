package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"baton.example/baton"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"
)

// placeAll places the JSON orders on standard input concurrently, as a web shop would. It prints the ID of each order and of its
// first job.
func placeAll(ctx context.Context, client *baton.Client) error {
	var requests errgroup.Group
	requests.SetLimit(32)
	input := json.NewDecoder(os.Stdin)
	for {
		var order Order
		if err := input.Decode(&order); errors.Is(err, io.EOF) {
			return requests.Wait()
		} else if err != nil {
			return errors.Join(fmt.Errorf("invalid order: %w", err), requests.Wait())
		}
		requests.Go(func() error {
			pushed, err := place(ctx, client, order)
			if err != nil {
				log.Printf("cannot place order %s: %v", order.ID, err)
				return errors.New("some orders failed")
			}
			fmt.Println(order.ID, pushed.ID)
			return nil
		})
	}
}

// place starts the order's trace and pushes its first step.
func place(ctx context.Context, client *baton.Client, order Order) (baton.Pushed, error) {
	ctx, span := otel.Tracer("shop").Start(ctx, "place order",
		trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attribute.String("order.id", order.ID)))
	defer span.End()
	return client.Queue(chargeQueue).Push(ctx, order)
}
