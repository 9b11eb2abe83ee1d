package batongocron

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"baton.example/baton"
	"baton.example/baton/batontest"
	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// scheduler is a gocron scheduler with one job, which is due every 50 ms.
type scheduler struct {
	gocron.Scheduler
	runs, busy atomic.Int32
}

func startScheduler(t *testing.T, option gocron.SchedulerOption, task func()) *scheduler {
	t.Helper()
	inner, err := gocron.NewScheduler(option)
	ok(t, err)
	s := &scheduler{Scheduler: inner}
	run := func() {
		s.runs.Add(1)
		task()
	}
	skipped := gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) {
		if errors.Is(err, baton.ErrBusy) {
			s.busy.Add(1)
		}
	})
	_, err = s.NewJob(gocron.DurationJob(50*time.Millisecond), gocron.NewTask(run), gocron.WithName("orders/42"),
		gocron.WithEventListeners(skipped))
	ok(t, err)
	s.Start()
	t.Cleanup(func() { _ = s.Shutdown() })
	return s
}

func TestTwoSchedulersNeverRunAJobAtTheSameTime(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	finish := make(chan struct{})
	defer close(finish)
	start := func() *scheduler {
		locker := NewLocker(server.NewClient(baton.Options{}), "app", 0)
		return startScheduler(t, gocron.WithDistributedLocker(locker), func() { <-finish })
	}
	a, b := start(), start()
	for want := int32(1); want <= 3; want++ {
		eventually(t, "the job runs", func() bool { return a.runs.Load()+b.runs.Load() >= want })
		busyA, busyB := a.busy.Load(), b.busy.Load()
		eventually(t, "both schedulers skip the job", func() bool { return a.busy.Load() > busyA && b.busy.Load() > busyB })
		if runs := a.runs.Load() + b.runs.Load(); runs != want {
			t.Fatalf("got %d runs, want %d", runs, want)
		}
		finish <- struct{}{}
	}
}

func TestALateSchedulerDoesNotRepeatTheRunOfOneThatHasExited(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	client := server.NewClient(baton.Options{})
	first := startScheduler(t, gocron.WithDistributedLocker(NewLocker(client, "app", time.Hour)), func() {})
	eventually(t, "the job runs", func() bool { return first.runs.Load() == 1 })
	ok(t, first.Shutdown())
	ok(t, client.Close())

	late := startScheduler(t, gocron.WithDistributedLocker(NewLocker(server.Client, "app", time.Hour)), func() {})
	eventually(t, "the late scheduler skips the job", func() bool { return late.busy.Load() >= 3 })
	if runs := first.runs.Load() + late.runs.Load(); runs != 1 {
		t.Fatalf("got %d runs, want 1", runs)
	}
}

func TestAJobRunsAgainAfterTheMinimumInterval(t *testing.T) {
	t.Parallel()
	locker := NewLocker(batontest.Start(t).Client, "app", time.Second)
	started := time.Now()
	s := startScheduler(t, gocron.WithDistributedLocker(locker), func() {})
	eventually(t, "the job runs twice", func() bool { return s.runs.Load() >= 2 })
	if elapsed := time.Since(started); elapsed < time.Second {
		t.Fatalf("the job ran twice within %v", elapsed)
	}
}

func TestDifferentNamesNeverBlockEachOther(t *testing.T) {
	t.Parallel()
	client := batontest.Start(t).Client
	for _, namespace := range []string{"app/orders", "app", ""} {
		for _, job := range []string{"orders/42", "orders%2F42", "orders/", "orders", "42", "", "%", "\x00", "\xff", "\xfe"} {
			if _, err := NewLocker(client, namespace, time.Hour).Lock(t.Context(), job); err != nil {
				t.Errorf("job %q in namespace %q: %v", job, namespace, err)
			}
		}
	}
}

func TestUnlockReportsALoss(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	held, err := NewLocker(server.Client, "app", 0).Lock(t.Context(), "job")
	ok(t, err)
	server.Revoke(held.(lock).hold)
	if err := held.Unlock(t.Context()); !errors.Is(err, baton.ErrLost) {
		t.Fatalf("got %v, want ErrLost", err)
	}
}

// countingElector counts the ticks that its scheduler skips.
type countingElector struct {
	*Elector
	skips atomic.Int32
}

func (e *countingElector) IsLeader(ctx context.Context) error {
	err := e.Elector.IsLeader(ctx)
	if errors.Is(err, ErrNotLeader) {
		e.skips.Add(1)
	}
	return err
}

func TestOnlyTheLeadersSchedulerRunsJobs(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	start := func() (*countingElector, *scheduler) {
		elector, err := NewElector(t.Context(), server.NewClient(baton.Options{}), "app", "host")
		ok(t, err)
		t.Cleanup(elector.Close)
		counting := &countingElector{Elector: elector}
		return counting, startScheduler(t, gocron.WithDistributedElector(counting), func() {})
	}
	electorA, a := start()
	electorB, b := start()
	eventually(t, "the leader runs and the follower skips", func() bool { return a.runs.Load() >= 3 && electorB.skips.Load() >= 3 })
	if electorA.skips.Load() != 0 || b.runs.Load() != 0 {
		t.Fatalf("the leader skipped %d ticks, and the follower ran %d times", electorA.skips.Load(), b.runs.Load())
	}

	// The follower may still be joining the wait queue, in which case the old leader wins again.
	eventually(t, "the follower takes over after a loss", func() bool {
		if hold := electorA.candidate.Leadership(); hold != nil {
			server.Revoke(hold)
		}
		return b.runs.Load() > 0 && electorA.skips.Load() > 0
	})

	ok(t, b.Shutdown())
	electorB.Close()
	runs := a.runs.Load()
	eventually(t, "the old leader takes over again", func() bool { return a.runs.Load() > runs+1 })
	if err := electorB.IsLeader(t.Context()); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("got %v from a closed elector, want ErrNotLeader", err)
	}
}

func TestAClosingClientKeepsTheLockOrLeadershipOfARunningJob(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	for _, name := range []string{"gocron/locks/app/orders%2F42", "gocron/elections/app"} {
		client := server.NewClient(baton.Options{CloseTimeout: 100 * time.Millisecond, TTL: time.Minute})
		option := gocron.WithDistributedLocker(NewLocker(client, "app", 0))
		if strings.Contains(name, "elections") {
			elector, err := NewElector(t.Context(), client, "app", "host")
			ok(t, err)
			option = gocron.WithDistributedElector(elector)
		}
		s := startScheduler(t, option, func() { <-t.Context().Done() })
		eventually(t, "the job runs", func() bool { return s.runs.Load() > 0 })
		ok(t, client.Close())
		if _, err := server.Client.TryLock(t.Context(), name); !errors.Is(err, baton.ErrBusy) {
			t.Errorf("%s: got %v, want ErrBusy", name, err)
		}
	}
}

func TestAClosingClientResignsOnceTheSchedulerHasStopped(t *testing.T) {
	t.Parallel()
	server := batontest.Start(t)
	client := server.NewClient(baton.Options{TTL: time.Minute})
	elector, err := NewElector(t.Context(), client, "app", "host")
	ok(t, err)
	s := startScheduler(t, gocron.WithDistributedElector(elector), func() {})
	eventually(t, "the job runs", func() bool { return s.runs.Load() > 0 })
	ok(t, s.Shutdown())
	ok(t, client.Close())
	_, err = server.Client.TryLock(t.Context(), "gocron/elections/app")
	ok(t, err)
}

func FuzzEscape(f *testing.F) {
	for _, seed := range []string{"", "%", "a/b", "a%2Fb", "\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		segment := escape(text)
		if segment == "" || strings.Contains(segment, "/") || !utf8.ValidString(segment) {
			t.Fatalf("%q became %q, which is not a segment of a name", text, segment)
		}
		// Only the escaped empty text fails to decode, so no two texts share a segment.
		if decoded, err := url.PathUnescape(segment); decoded != text || (err != nil) != (text == "") {
			t.Fatalf("%q became %q, which decodes to %q (%v)", text, segment, decoded, err)
		}
	})
}

func TestARunIsNotSkippedBecauseOfAnUnlockInAnOutage(t *testing.T) {
	t.Parallel()
	server, err := url.Parse(batontest.Start(t).Endpoint)
	ok(t, err)
	forward := httputil.NewSingleHostReverseProxy(server)
	var releases atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/session/release" && releases.Add(1) <= 8 {
			w.WriteHeader(http.StatusBadGateway)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	defer proxy.Close()
	client, err := baton.New(baton.Options{Endpoints: []string{proxy.URL}, Timeout: time.Minute, IgnoreEnvironment: true})
	ok(t, err)
	defer client.Close()

	locker := NewLocker(client, "app", 0)
	lock, err := locker.Lock(t.Context(), "job")
	ok(t, err)
	hurried, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	ok(t, lock.Unlock(hurried))
	_, err = locker.Lock(t.Context(), "job")
	ok(t, err)
}
