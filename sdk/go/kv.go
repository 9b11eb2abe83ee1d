package baton

import (
	"cmp"
	"context"
	"iter"
	"strings"
)

const listPageSize = 500

// KeyValue is a stored key.
type KeyValue struct {
	Key   string
	Value []byte
	// Revision is the store's revision at the key's last change, for [Client.CompareAndSwap].
	Revision int64
}

type wireKeyValue struct {
	Key, Value []byte
	Revision   int64 `json:"mod_revision,string"`
}

func (w wireKeyValue) toKeyValue() KeyValue { return KeyValue{string(w.Key), w.Value, w.Revision} }

type rangeResponse struct {
	Header wireHeader
	KVs    []wireKeyValue
	More   bool
}

// Op is one operation of [Hold.Write].
type Op struct {
	body object
	// putKey is empty for a delete.
	putKey string
}

// PutOp returns an operation that sets a key.
func PutOp(key string, value []byte) Op {
	return Op{body: object{"request_put": object{"key": []byte(key), "value": value}}, putKey: key}
}

// DeleteOp returns an operation that deletes a key.
func DeleteOp(key string) Op {
	return Op{body: object{"request_delete_range": object{"key": []byte(key)}}}
}

type txnResponse struct{ Succeeded bool }

// txnRequest returns a transaction that applies ops if all comparisons find equality.
func txnRequest(comparisons []object, ops []Op) request {
	success := make([]object, len(ops))
	for i, op := range ops {
		success[i] = op.body
	}
	return request{path: "/v3/kv/txn", body: object{"compare": comparisons, "success": success}, id: newRequestID()}
}

// Get reads a key linearizably. It fails with [ErrNotFound] if the key does not exist.
func (c *Client) Get(ctx context.Context, key string) (KeyValue, error) {
	var response rangeResponse
	if err := c.t.read(ctx, "/v3/kv/range", object{"key": []byte(key)}, &response); err != nil {
		return KeyValue{}, err
	}
	if len(response.KVs) == 0 {
		return KeyValue{}, newError(ErrNotFound, "key %q does not exist", key)
	}
	return response.KVs[0].toKeyValue(), nil
}

// Put sets a key, and returns its new revision.
func (c *Client) Put(ctx context.Context, key string, value []byte) (int64, error) {
	return c.put(ctx, object{"key": []byte(key), "value": value})
}

func (c *Client) put(ctx context.Context, body object) (int64, error) {
	var response struct{ Header wireHeader }
	err := c.t.write(ctx, "/v3/kv/put", body, &response)
	return response.Header.Revision, err
}

// Delete deletes a key, and reports whether it existed.
func (c *Client) Delete(ctx context.Context, key string) (bool, error) {
	var response struct {
		Deleted int64 `json:",string"`
	}
	err := c.t.write(ctx, "/v3/kv/deleterange", object{"key": []byte(key)}, &response)
	return response.Deleted > 0, err
}

// CompareAndSwap sets a key if its [KeyValue.Revision] is still revision, and reports whether it did. The revision 0
// requires that the key does not exist.
func (c *Client) CompareAndSwap(ctx context.Context, key string, revision int64, value []byte) (bool, error) {
	return c.swap(ctx, key, revision, PutOp(key, value))
}

func (c *Client) swap(ctx context.Context, key string, revision int64, put Op) (bool, error) {
	req := txnRequest([]object{{"key": []byte(key), "target": "MOD", "mod_revision": revision}}, []Op{put})
	var response txnResponse
	_, err := c.t.call(ctx, req, &response)
	return response.Succeeded, err
}

// List yields the keys with a prefix in order, as of one revision. It reads them in pages, and ends after an error.
func (c *Client) List(ctx context.Context, prefix string) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		body := prefixRange(prefix)
		body["limit"] = listPageSize
		for {
			var page rangeResponse
			if err := c.t.read(ctx, "/v3/kv/range", body, &page); err != nil {
				yield(KeyValue{}, err)
				return
			}
			for _, kv := range page.KVs {
				if !yield(kv.toKeyValue(), nil) {
					return
				}
				body["key"] = append(kv.Key, 0)
			}
			if !page.More || len(page.KVs) == 0 {
				return
			}
			if body["revision"] == nil {
				body["revision"] = page.Header.Revision
			}
		}
	}
}

func prefixRange(prefix string) object {
	return object{"key": []byte(cmp.Or(prefix, "\x00")), "range_end": prefixEnd(prefix)}
}

// prefixEnd returns the first key after all keys with the prefix. In etcd's API, a zero byte means no upper bound.
func prefixEnd(prefix string) []byte {
	for strings.HasSuffix(prefix, "\xff") {
		prefix = prefix[:len(prefix)-1]
	}
	if prefix == "" {
		return []byte{0}
	}
	end := []byte(prefix)
	end[len(end)-1]++
	return end
}
