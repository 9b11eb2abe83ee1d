package main

import (
	"context"
	"fmt"
	"time"

	"baton.example/baton"
	batonotel "baton.example/baton/otel"
	"go.opentelemetry.io/otel"
)

const (
	chargeQueue  = "orders.charge"
	invoiceQueue = "orders.invoice" // served by the TypeScript worker
	notifyQueue  = "orders.notify"
)

// Order is the payload of every step. Charging sets Payment, and invoicing sets Invoice.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
	Payment  string `json:"payment,omitempty"`
	Invoice  string `json:"invoice,omitempty"`
}

// work serves the first and the last step with one concurrency budget, until SIGTERM or SIGINT.
func work(ctx context.Context, client *baton.Client) error {
	return client.WorkQueues(ctx, []baton.Route{
		{Queue: chargeQueue, Handler: baton.NewHandler(charge)},
		{Queue: notifyQueue, Handler: baton.NewHandler(notify), Weight: 2}, // favours the orders that are almost done
	}, baton.Concurrency(32), baton.StopOnSignals(), baton.Use(batonotel.Trace(otel.GetTracerProvider())))
}

func charge(ctx context.Context, job *baton.Job[Order]) error {
	order := job.Payload
	if order.Cents <= 0 {
		return baton.Permanent(fmt.Errorf("order %s has %d cents, but the amount must be positive", order.ID, order.Cents))
	}
	payment, err := callProvider(ctx, "payment-"+order.ID)
	if err != nil {
		return err
	}
	order.Payment = payment
	// The output, the follow-up and the acknowledgement are one commit.
	if err := job.SetOutput(map[string]any{"payment": payment, "cents": order.Cents}); err != nil {
		return err
	}
	return job.ThenPush(ctx, invoiceQueue, order)
}

func notify(ctx context.Context, job *baton.Job[Order]) error {
	order := job.Payload
	mail, err := callProvider(ctx, "mail-"+order.ID)
	if err != nil {
		return err
	}
	return job.SetOutput(map[string]any{"mail": mail, "to": order.Customer, "invoice": order.Invoice})
}

// callProvider stands for a request to a payment or mail provider, and returns the provider's reference. A handler runs again
// if its worker dies before the acknowledgement, so the provider must deduplicate requests by their idempotency key.
func callProvider(ctx context.Context, idempotencyKey string) (string, error) {
	select {
	case <-time.After(100 * time.Millisecond):
		return idempotencyKey, nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}
