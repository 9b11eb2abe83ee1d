"""The contract of `threading.Lock`, `RLock` and `Semaphore`. Each test runs on those classes too, which validates it.

One difference is intended: a semaphore's release ends a hold, so it cannot raise the limit.
"""

import threading
import time
import uuid
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import pytest
from support import PATIENCE, background, eventually

import baton

Make = Callable[..., Any]
THREADS = 5
TIMEOUT = 0.2
every_kind = pytest.mark.parametrize("kind", ["Lock", "RLock", "Semaphore"])
both_locks = pytest.mark.parametrize("kind", ["Lock", "RLock"])


@pytest.fixture(params=["threading", "baton"])
def make(request: pytest.FixtureRequest, client: baton.Client) -> Make:
    """A function that creates the primitive with the given class name. A semaphore has one permit by default."""

    def create(kind: str, permits: int = 1) -> Any:
        arguments = [permits] if kind == "Semaphore" else []
        if request.param == "threading":
            return getattr(threading, kind)(*arguments)
        return getattr(client, kind.lower())(uuid.uuid4().hex, *arguments)

    return create


def is_free(lock: Any) -> bool:
    """Returns whether another thread can acquire the lock at once."""

    def attempt() -> bool:
        if acquired := lock.acquire(blocking=False):
            lock.release()
        return acquired

    return background(attempt).result(PATIENCE)


@every_kind
def test_acquire_excludes_other_threads_until_the_release(make: Make, kind: str) -> None:
    lock = make(kind)
    assert (lock.acquire(), is_free(lock), lock.release(), is_free(lock)) == (True, False, None, True)


@every_kind
def test_block_holds_until_it_is_left(make: Make, kind: str) -> None:
    lock = make(kind)
    with lock:
        assert not is_free(lock)
    assert is_free(lock)


@every_kind
def test_exception_leaves_the_block_and_releases(make: Make, kind: str) -> None:
    lock = make(kind)
    with pytest.raises(KeyError), lock:
        raise KeyError
    assert is_free(lock)


@every_kind
def test_waiters_block_until_the_release_and_then_all_acquire(make: Make, kind: str) -> None:
    lock = make(kind)
    lock.acquire()
    waiters = [background(lambda: (lock.acquire(), lock.release())) for _ in range(THREADS)]
    assert not wait(waiters, TIMEOUT).done
    lock.release()
    assert [waiter.result(PATIENCE) for waiter in waiters] == [(True, None)] * THREADS


@every_kind
def test_timeout_returns_false_after_the_time_has_passed(make: Make, kind: str) -> None:
    with (lock := make(kind)):
        began = time.monotonic()
        assert background(lock.acquire, True, TIMEOUT).result(PATIENCE) is False
        assert time.monotonic() - began >= 0.9 * TIMEOUT


@every_kind
def test_wait_that_has_timed_out_leaves_no_trace(make: Make, kind: str) -> None:
    with (lock := make(kind)):
        background(lock.acquire, True, 0.01).result(PATIENCE)
    assert is_free(lock)


@every_kind
def test_non_blocking_call_refuses_a_timeout(make: Make, kind: str) -> None:
    with pytest.raises(ValueError, match="timeout"):
        make(kind).acquire(False, 1)


@both_locks
@pytest.mark.parametrize("timeout", [-1, PATIENCE, threading.TIMEOUT_MAX])
def test_free_lock_is_acquired_with_any_valid_timeout(make: Make, kind: str, timeout: float) -> None:
    lock = make(kind)
    assert lock.acquire(timeout=timeout) is True
    lock.release()


@both_locks
@pytest.mark.parametrize(
    ("timeout", "error"), [(-100, ValueError), (threading.TIMEOUT_MAX + 1, OverflowError), (1e100, OverflowError)]
)
def test_timeout_out_of_range_is_refused(make: Make, kind: str, timeout: float, error: type[Exception]) -> None:
    with pytest.raises(error):
        make(kind).acquire(timeout=timeout)


@both_locks
def test_locked_and_repr_show_the_state(make: Make, kind: str) -> None:
    lock = make(kind)
    assert (lock.locked(), repr(lock).split()[0]) == (False, "<unlocked")
    with lock:
        assert (lock.locked(), repr(lock).split()[0]) == (True, "<locked")


@both_locks
def test_release_of_a_free_lock_raises(make: Make, kind: str) -> None:
    lock = make(kind)
    with lock:
        pass
    with pytest.raises(RuntimeError):
        lock.release()


@every_kind
@pytest.mark.parametrize("is_held", [False, True])
def test_object_is_freed_with_its_last_reference(make: Make, kind: str, is_held: bool) -> None:
    lock = make(kind)
    reference = weakref.ref(lock)
    if is_held:
        lock.acquire()
    del lock
    eventually(lambda: reference() is None)


@every_kind
def test_threads_that_have_used_it_leave_no_thread_behind(make: Make, kind: str) -> None:
    lock = make(kind)
    # This starts the client's own thread.
    with lock:
        before = set(threading.enumerate())
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(lambda _: (lock.acquire(), lock.release()), range(THREADS)))
    assert set(threading.enumerate()) <= before


@pytest.mark.parametrize("kind", ["Lock", "Semaphore"])
def test_holder_that_acquires_again_waits_for_another_threads_release(make: Make, kind: str) -> None:
    lock = make(kind)
    with ThreadPoolExecutor(1) as thread:
        thread.submit(lock.acquire).result(PATIENCE)
        again = thread.submit(lock.acquire, True, PATIENCE)
        assert not wait([again], TIMEOUT).done
        lock.release()
        assert again.result()


@pytest.mark.parametrize("kind", ["Lock", "Semaphore"])
def test_holder_cannot_acquire_again_without_blocking(make: Make, kind: str) -> None:
    lock = make(kind)
    assert [lock.acquire(blocking=False) for _ in range(2)] == [True, False]


def test_rlock_is_held_until_the_last_of_its_releases(make: Make) -> None:
    lock = make("RLock")
    assert [lock.acquire(), lock.acquire(blocking=False), lock.acquire()] == [True] * 3
    assert [lock.release() or is_free(lock) for _ in range(3)] == [False, False, True]


def test_rlock_refuses_the_release_of_another_thread(make: Make) -> None:
    lock = make("RLock")
    lock.acquire()
    with pytest.raises(RuntimeError):
        background(lock.release).result(PATIENCE)
    assert not is_free(lock)


def test_semaphore_refuses_a_negative_limit(make: Make) -> None:
    with pytest.raises(ValueError, match=r"must be >= 0|at least 1"):
        make("Semaphore", -1)


def test_semaphore_grants_its_limit_to_concurrent_attempts(make: Make) -> None:
    semaphore = make("Semaphore", 3)
    attempts = [background(semaphore.acquire, False) for _ in range(THREADS)]
    assert sorted(attempt.result(PATIENCE) for attempt in attempts) == [False, False, True, True, True]


@pytest.mark.parametrize("count", [1, 3])
def test_semaphore_admits_one_waiter_for_each_released_permit(make: Make, count: int) -> None:
    semaphore = make("Semaphore", THREADS)
    for _ in range(THREADS):
        semaphore.acquire()
    waiters = [background(semaphore.acquire) for _ in range(THREADS)]
    semaphore.release(count)
    eventually(lambda: sum(waiter.done() for waiter in waiters) >= count)
    assert len(wait(waiters, TIMEOUT).done) == count
    semaphore.release(THREADS - count)
    assert all(waiter.result(PATIENCE) for waiter in waiters)
