package baton

import (
	"context"
	"errors"
	"time"
)

// PutWithTTL is like [Client.Put], but the key expires after ttl, whether or not this client lives. The server raises a TTL
// below [Capabilities.MinTTL].
func (c *Client) PutWithTTL(ctx context.Context, key string, value []byte, ttl time.Duration) (int64, error) {
	lease, err := c.grantLease(ctx, ttl)
	if err != nil {
		return 0, err
	}
	revision, err := c.put(ctx, object{"key": []byte(key), "value": value, "lease": lease})
	// If an overwrite has taken effect unconfirmed, revoking its lease would leave neither value.
	if err != nil && !detailsOf(err).inDoubt {
		c.revokeLease(lease)
	}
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
	lease, err := c.grantLease(ctx, ttl)
	if err != nil {
		return false, err
	}
	created, err := c.swap(ctx, key, 0, Op{body: object{"request_put": object{"key": []byte(key), "value": value, "lease": lease}}})
	if !created {
		c.revokeLease(lease)
	}
	return created, err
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
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	_ = c.t.read(ctx, "/v1/session/close", object{"session": lease}, nil)
}
