// Client runs one of the benchmarks: client latency|load SYSTEM URL NAME. ../README.md describes the input and output.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"

	"baton.example/baton"
)

const ttlSeconds = 60

type (
	unlockFunc  func(context.Context) error
	lockFunc    func(context.Context) (unlockFunc, error)
	lockFactory func(name string) lockFunc
)

// etcd.go adds its own entry, so that this file can be vetted without compiling gRPC.
var locks = map[string]func(urls string) lockFactory{
	"baton":         func(urls string) lockFactory { return batonLocks(urls) },
	"baton-no-wait": func(urls string) lockFactory { return batonLocks(urls, baton.BackgroundRelease()) },
}

func batonLocks(urls string, options ...baton.AcquireOption) lockFactory {
	client, err := baton.New(baton.Options{Endpoints: strings.Split(urls, ","), TTL: ttlSeconds * time.Second})
	check(err)
	return func(name string) lockFunc {
		return func(ctx context.Context) (unlockFunc, error) {
			hold, err := client.Lock(ctx, name, options...)
			if err != nil {
				return nil, err
			}
			return hold.Release, nil
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if path := os.Getenv("CPUPROFILE"); path != "" {
		file, err := os.Create(path)
		check(err)
		check(pprof.StartCPUProfile(file))
		defer pprof.StopCPUProfile()
	}
	benchmarks := map[string]func(system, url, name string){"latency": latency, "load": load}
	benchmarks[os.Args[1]](os.Args[2], os.Args[3], os.Args[4])
}

func latency(system, url, name string) {
	ctx := context.Background()
	lock := locks[system](url)(name)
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
