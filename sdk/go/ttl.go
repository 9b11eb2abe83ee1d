package baton

import (
	"context"
	"errors"
	"time"
)

// PutWithTTL is like [Client.Put], but the key expires after ttl, whether or not this client lives. A TTL below
// [Capabilities.MinTTL] fails with [ErrInvalid]. If the TTL passes before the write, and again in one retry, the call fails with
// [ErrUnavailable].
func (c *Client) PutWithTTL(ctx context.Context, key string, value []byte, ttl time.Duration) (revision int64, err error) {
	err = c.withLease(ctx, key, ttl, func(lease string) (err error) {
		revision, err = c.put(ctx, object{"key": []byte(key), "value": value, "lease": lease})
		// If an overwrite has taken effect unconfirmed, revoking its lease would leave neither value.
		if err != nil && !detailsOf(err).inDoubt {
			c.revokeLease(lease)
		}
		return err
	})
	return revision, err
}

// PutIfAbsent creates a key unless it exists, and reports whether it did. Unless ttl is 0, the key expires as with
// [Client.PutWithTTL].
func (c *Client) PutIfAbsent(ctx context.Context, key string, value []byte, ttl time.Duration) (bool, error) {
	if ttl == 0 {
		return c.CompareAndSwap(ctx, key, 0, value)
	}
	if err := checkTTL(ttl); err != nil {
		return false, err
	}
	// The read spares the usual loser of a race three writes.
	if _, err := c.Get(ctx, key); !errors.Is(err, ErrNotFound) {
		return false, err
	}
	var created bool
	err := c.withLease(ctx, key, ttl, func(lease string) (err error) {
		created, err = c.swap(ctx, key, 0, Op{body: object{"request_put": object{"key": []byte(key), "value": value, "lease": lease}}})
		if !created {
			c.revokeLease(lease)
		}
		return err
	})
	return created, err
}

// withLease calls write with a new lease, and once more if that lease has expired before the write. It never returns
// ErrLost, which the caller would mistake for the loss of a hold.
func (c *Client) withLease(ctx context.Context, key string, ttl time.Duration, write func(lease string) error) error {
	const expired = "the TTL of key %q (%v) passed before the write"
	for range 2 {
		lease, err := c.grantLease(ctx, ttl)
		if err != nil {
			return err
		}
		switch err = write(lease); {
		case detailsOf(err).Kind != ErrLost:
			return err
		case detailsOf(err).inDoubt:
			return newError(ErrOutcomeUnknown, expired+" was confirmed; an earlier attempt may have taken effect", key, ttl)
		}
	}
	return newError(ErrUnavailable, expired+"; retry, or raise the TTL", key, ttl)
}

func checkTTL(ttl time.Duration) error { return checkDuration("the key's TTL", ttl) }

// grantLease opens a session that nothing renews, because sessions are the leases with a TTL in milliseconds.
func (c *Client) grantLease(ctx context.Context, ttl time.Duration) (string, error) {
	if err := checkTTL(ttl); err != nil {
		return "", err
	}
	var response struct{ Session string }
	err := c.t.read(ctx, "/v1/session/open", object{"ttl_ms": millis(ttl), "label": c.label}, &response)
	return response.Session, err
}

// revokeLease ignores a failure, after which the lease expires.
func (c *Client) revokeLease(lease string) {
	ctx, cancel := context.WithTimeout(context.Background(), allowance)
	defer cancel()
	_ = c.t.read(ctx, "/v1/session/close", object{"session": lease}, nil)
}
