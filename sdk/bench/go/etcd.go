package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func init() { locks["etcd"] = etcdLocks }

func etcdLocks(url string) lockFactory {
	client, err := clientv3.NewFromURL(url)
	check(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
	check(err)
	return func(name string) lockFunc {
		mutex := concurrency.NewMutex(session, name)
		return func(ctx context.Context) (unlockFunc, error) { return mutex.Unlock, mutex.Lock(ctx) }
	}
}
