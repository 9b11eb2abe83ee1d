package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A contender by the manual's hold: contend lock|read|semaphore|election|queue|several ENDPOINTS NAME TURNS [stay].
// Or one that waits for all others in each turn, shares work with them, and takes three numbers: contend meet ENDPOINTS NAME TURNS.
// Or one that starts in every second in which nobody else does: contend cron ENDPOINTS NAME SECONDS.
// Or an instance of a service, one who keeps to a rate, or one who changes a configuration: contend service|rate|config ….
func main() {
	kind, endpoints, name := os.Args[1], os.Args[2], os.Args[3]
	turns, err := strconv.Atoi(os.Args[4])
	check(err)
	wanted := want{kind: name}
	switch kind {
	case "read":
		wanted = want{"lock": name, "read": true}
	case "semaphore":
		wanted = want{"semaphore": name, "limit": 3}
	}
	switch kind {
	case "cron":
		cron(name, time.Now().Unix()+int64(turns)+1)
		return
	case "config":
		configure(name, turns)
		return
	case "service":
		for turn := 0; turn <= turns; turn++ {
			serve(name, turn, turns)
		}
		return
	}
	member := strings.Split(endpoints, ",")[0]
	for turn := 0; turn < turns || len(os.Args) > 5; turn++ {
		locks := []string{"ab", "bc", "ca"}[turn%3]
		switch kind {
		case "meet":
			meet(member, name, turn)
			continue
		case "rate":
			asked := now()
			check(acquire(name, 10, 100*time.Millisecond))
			fmt.Println("permitted", asked, now())
			continue
		case "queue":
			ask(member, "queue/push", want{"queue": name, "text": "go"})
		case "several":
			wanted = want{"lock": name + "/" + locks[:1], "also": []string{name + "/" + locks[1:]}}
		}
		check(hold(context.Background(), wanted, func(ctx context.Context, it held) error {
			share := " 1 " + it.Job.ID
			if kind == "lock" || kind == "election" {
				share = ""
			} else if kind == "several" {
				share += locks[:1] + "+" + locks[1:]
			}
			fmt.Printf("enter %d %d%s\n", it.FencingToken, now(), share)
			if turn == turns {
				<-ctx.Done()
			}
			time.Sleep(2 * time.Millisecond)
			fmt.Println("leave", it.FencingToken, now())
			if kind == "queue" {
				ask(member, "queue/acknowledge", want{"queue": name, "id": it.Job.ID, "fencing_token": it.FencingToken})
			}
			return nil
		}))
	}
}

// cron starts in every second in which nobody else does.
func cron(name string, end int64) {
	last := "baton.recipes/cron/" + name
	for due := time.Now().Unix() + 1; due <= end; due = time.Now().Unix() + 1 {
		time.Sleep(time.Until(time.Unix(due, 0)))
		check(hold(context.Background(), want{"lock": name}, func(ctx context.Context, it held) error {
			values, _, err := read(last)
			started, _ := strconv.ParseInt(values[last], 10, 64)
			if err != nil || started >= due {
				return err
			}
			isMine, err := write(object{last: due}, still(it))
			if isMine {
				fmt.Printf("did %d\ngot %d go\n", due, due)
			}
			return err
		}))
	}
}

// serve is an instance under the address of this turn, until it has found those of all others. After the last turn, some may have left.
func serve(name string, turn, turns int) {
	registered := now()
	instance := object{"address": fmt.Sprintf("%d:%d", os.Getpid(), turn)}
	check(hold(context.Background(), want{"service": name, "instance": instance}, func(ctx context.Context, it held) error {
		return until(ctx, name+"/", func(instances map[string]string) bool {
			found, isNow := map[string]bool{}, true
			for _, text := range instances {
				var instance struct{ Addr string }
				check(json.Unmarshal([]byte(text), &instance))
				who, turnOf, _ := strings.Cut(instance.Addr, ":")
				number, err := strconv.Atoi(turnOf)
				check(err)
				found[who], isNow = true, isNow && number >= turn
			}
			return isNow && (turn == turns || len(found) == contenders())
		})
	}))
	if turn < turns {
		fmt.Println("found", turn, registered, now())
	}
}

// configure adds one to both keys of a configuration in each turn, and tells every configuration that it sees.
func configure(name string, turns int) {
	one, other, turn := name+"/one", name+"/other", 0
	check(until(context.Background(), name+"/", func(config map[string]string) bool {
		number := func(text string) int64 {
			number, _ := strconv.ParseInt(text, 10, 64)
			return number
		}
		seen := number(config["one"])
		fmt.Println("configured", seen, number(config["other"]))
		if seen == int64(turns*contenders()) {
			return true
		}
		for done := turn >= turns; !done; {
			values, unchanged, err := read(one)
			check(err)
			next := number(values[one]) + 1
			done, err = write(object{one: next, other: next}, unchanged)
			check(err)
		}
		turn++
		return false
	}))
}

// until follows values until they are as they should be.
func until(ctx context.Context, prefix string, is func(map[string]string) bool) error {
	ctx, end := context.WithCancelCause(ctx)
	reached := errors.New("reached")
	err := follow(ctx, prefix, func(values map[string]string) {
		if is(values) {
			end(reached)
		}
	})
	if context.Cause(ctx) == reached {
		return nil
	}
	return err
}

func contenders() int {
	count, err := strconv.Atoi(os.Getenv("CONTENDERS"))
	check(err)
	return count
}

func meet(member, name string, turn int) {
	place := fmt.Sprintf("%s-%d", name, turn)
	ask(member, "barrier/close", want{"barrier": place})
	arrived := now()
	arrival := want{"latch": place, "count": os.Getenv("CONTENDERS"), "who": fmt.Sprint(os.Getpid())}
	// The last to come lets the others go.
	if ask(member, "latch/arrive", arrival).Missing == 0 {
		ask(member, "barrier/open", want{"barrier": place})
	}
	latch, barrier := ask(member, "latch/wait", want{"latch": place}), ask(member, "barrier/wait", want{"barrier": place})
	if latch.Result == nil || latch.Result.Missing != 0 || barrier.Result == nil || !barrier.Result.Open {
		log.Fatal("did not wait: ", latch, barrier)
	}
	fmt.Println("met", turn, arrived, now())
	gather(member, place+"-group", turn)
	fmt.Println("got", turn, once(fmt.Sprintf("baton.recipes/once/%s/", place), turn))
	asked := now()
	first := int64(0)
	if turn%2 == 1 {
		first = addByTransaction("baton.recipes/counter/" + name)
	} else {
		first = ask(member, "counter", want{"counter": name, "add": 3}).Before
	}
	fmt.Println("took", first, first+3, asked, now())
}

// gather joins a group, and counts the members once all have joined.
func gather(member, group string, turn int) {
	who := fmt.Sprint(os.Getpid())
	check(hold(context.Background(), want{"group": group, "member": who}, func(ctx context.Context, it held) error {
		for _, step := range []string{"joined", "counted"} {
			place := group + "-" + step
			ask(member, "latch/arrive", want{"latch": place, "count": os.Getenv("CONTENDERS"), "who": who})
			ask(member, "latch/wait", want{"latch": place})
			if step == "joined" {
				fmt.Println("saw", turn, len(ask(member, "group/list", want{"group": group}).Members))
			}
		}
		return nil
	}))
}

// once does the work of a turn, or gets its result.
func once(work string, turn int) (result string) {
	check(hold(context.Background(), want{"lock": work + "line"}, func(ctx context.Context, it held) error {
		values, _, err := read(work + "result")
		isDone := false
		if result, isDone = values[work+"result"]; isDone || err != nil {
			return err
		}
		fmt.Println("did", turn)
		result = "go"
		isDone, err = write(object{work + "result": result}, still(it))
		if err == nil && !isDone {
			err = errors.New("the turn was lost")
		}
		return err
	}))
	return result
}

// addByTransaction takes three numbers by a transaction.
func addByTransaction(key string) int64 {
	for {
		values, unchanged, err := read(key)
		check(err)
		first, _ := strconv.ParseInt(values[key], 10, 64)
		done, err := write(object{key: first + 3}, unchanged)
		check(err)
		if done {
			return first
		}
	}
}

type said struct {
	Missing int
	Before  int64 `json:",string"`
	Members []struct{ Member string }
	Result  *struct {
		Missing int
		Open    bool
	}
}

// ask gives the last answer.
func ask(member, call string, request want) (last said) {
	body, err := json.Marshal(request)
	check(err)
	response, err := http.Post("http://"+member+"/v1/"+call, "", bytes.NewReader(body))
	check(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		log.Fatal(call, ": ", response.Status)
	}
	for answers := json.NewDecoder(response.Body); answers.More(); {
		last = said{}
		check(answers.Decode(&last))
	}
	return last
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Nanoseconds of the clock that all processes of the machine share.
func now() int64 {
	var time unix.Timespec
	check(unix.ClockGettime(unix.CLOCK_MONOTONIC, &time))
	return time.Nano()
}
