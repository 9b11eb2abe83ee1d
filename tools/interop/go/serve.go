package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

// serve is an instance of a service under another address in each turn, until it has found those of all others.
func serve(all []string, service string, turns int) {
	client, err := clientv3.New(config(all))
	check("connect", err)
	defer client.Close()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(6))
	check("session", err)
	defer session.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	manager, err := endpoints.NewManager(client, service)
	check("manager", err)
	updates, err := manager.NewWatchChannel(ctx)
	check("watch", err)
	instances := map[string]string{}
	for turn := 0; turn <= turns; turn++ {
		registered := now()
		address := fmt.Sprintf("%d:%d", os.Getpid(), turn)
		key := service + "/" + address
		check("register", manager.AddEndpoint(ctx, key, endpoints.Endpoint{Addr: address}, clientv3.WithLease(session.Lease())))
		for !areFound(instances, turn, turns) {
			some, isOpen := <-updates
			require("the watch goes on", isOpen)
			for _, update := range some {
				if update.Op == endpoints.Add {
					instances[update.Key] = update.Endpoint.Addr
				} else {
					delete(instances, update.Key)
				}
			}
		}
		if turn < turns {
			fmt.Println("found", turn, registered, now())
		}
		check("deregister", manager.DeleteEndpoint(ctx, key))
	}
}

// areFound says whether the instances of this turn are there, or of later ones, and no earlier ones any more. After the last turn,
// some may have left.
func areFound(instances map[string]string, turn, turns int) bool {
	found := map[string]bool{}
	for _, address := range instances {
		who, turnOf, _ := strings.Cut(address, ":")
		number, err := strconv.Atoi(turnOf)
		check("address", err)
		if number < turn {
			return false
		}
		found[who] = true
	}
	return turn == turns || strconv.Itoa(len(found)) == os.Getenv("CONTENDERS")
}
