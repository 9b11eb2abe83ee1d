"""Times lock and unlock: latency.py baton|etcd URL NAME. ../README.md describes the input and output."""

import sys
import threading
import time
from collections.abc import Callable, Iterator

import baton
import grpc
import rpc_pb2
import rpc_pb2_grpc
import v3lock_pb2
import v3lock_pb2_grpc

TTL_SECONDS = 60

Unlock = Callable[[], object]
Lock = Callable[[], Unlock]


def baton_lock(url: str, name: str) -> Lock:
    mutex = baton.Client([url], ttl=TTL_SECONDS).lock(name)

    def lock() -> Unlock:
        if not mutex.acquire():
            raise RuntimeError(f"lock {name!r} was not acquired")
        return mutex.release

    return lock


def etcd_lock(url: str, name: str) -> Lock:
    channel = grpc.insecure_channel(url.removeprefix("http://"))
    leases = rpc_pb2_grpc.LeaseStub(channel)
    locks = v3lock_pb2_grpc.LockStub(channel)
    lease = leases.LeaseGrant(rpc_pb2.LeaseGrantRequest(TTL=TTL_SECONDS)).ID

    def renewals() -> Iterator[object]:
        while True:
            time.sleep(TTL_SECONDS / 3)
            yield rpc_pb2.LeaseKeepAliveRequest(ID=lease)

    threading.Thread(target=lambda: list(leases.LeaseKeepAlive(renewals())), daemon=True).start()

    def lock() -> Unlock:
        key = locks.Lock(v3lock_pb2.LockRequest(name=name.encode(), lease=lease)).key
        return lambda: locks.Unlock(v3lock_pb2.UnlockRequest(key=key))

    return lock


def main() -> None:
    system, url, name = sys.argv[1:]
    lock = {"baton": baton_lock, "etcd": etcd_lock}[system](url, name)
    for line in sys.stdin:
        nanoseconds: list[int] = []
        for _ in range(int(line)):
            start = time.perf_counter_ns()
            unlock = lock()
            locked = time.perf_counter_ns()
            unlock()
            unlocked = time.perf_counter_ns()
            nanoseconds += locked - start, unlocked - locked
        print(nanoseconds, flush=True)


if __name__ == "__main__":
    main()
