// Latency times lock and unlock: latency baton|etcd URL NAME. ../README.md describes the input and output.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"time"

	"baton.example/baton"
)

const ttlSeconds = 60

type (
	unlockFunc func(context.Context) error
	lockFunc   func(context.Context) (unlockFunc, error)
)

// etcd.go adds its own entry, so that this file can be vetted without compiling gRPC.
var systems = map[string]func(url, name string) lockFunc{"baton": batonLock}

func batonLock(url, name string) lockFunc {
	client, err := baton.New(baton.Options{Endpoints: []string{url}, TTL: ttlSeconds * time.Second})
	check(err)
	return func(ctx context.Context) (unlockFunc, error) {
		hold, err := client.Lock(ctx, name)
		if err != nil {
			return nil, err
		}
		return hold.Release, nil
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	lock := systems[os.Args[1]](os.Args[2], os.Args[3])
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		cycles, err := strconv.Atoi(input.Text())
		check(err)
		nanoseconds := make([]time.Duration, 0, 2*cycles)
		for range cycles {
			start := time.Now()
			unlock, err := lock(ctx)
			locked := time.Now()
			check(err)
			check(unlock(ctx))
			nanoseconds = append(nanoseconds, locked.Sub(start), time.Since(locked))
		}
		check(json.NewEncoder(os.Stdout).Encode(nanoseconds))
	}
}
