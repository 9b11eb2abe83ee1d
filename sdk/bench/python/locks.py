"""Locks of one client of Baton or etcd, by name."""

import threading
import time
from collections.abc import Callable, Iterator
from functools import partial

import baton
import grpc
import rpc_pb2
import rpc_pb2_grpc
import v3lock_pb2
import v3lock_pb2_grpc

TTL_SECONDS = 60

Unlock = Callable[[], object]
Lock = Callable[[], Unlock]


def baton_locks(urls: str, *, waits: bool = True) -> Callable[[str], Lock]:
    client = baton.Client(urls.split(","), ttl=TTL_SECONDS)

    def lock(mutex: baton.Lock) -> Unlock:
        if not mutex.acquire():
            raise RuntimeError("the lock was not acquired")
        return mutex.release

    return lambda name: partial(lock, client.lock(name, background_release=not waits))


def etcd_locks(url: str) -> Callable[[str], Lock]:
    channel = grpc.insecure_channel(url.removeprefix("http://"))
    leases = rpc_pb2_grpc.LeaseStub(channel)
    locks = v3lock_pb2_grpc.LockStub(channel)
    lease = leases.LeaseGrant(rpc_pb2.LeaseGrantRequest(TTL=TTL_SECONDS)).ID

    def renewals() -> Iterator[object]:
        while True:
            time.sleep(TTL_SECONDS / 3)
            yield rpc_pb2.LeaseKeepAliveRequest(ID=lease)

    threading.Thread(target=lambda: list(leases.LeaseKeepAlive(renewals())), daemon=True).start()

    def lock(name: str) -> Unlock:
        key = locks.Lock(v3lock_pb2.LockRequest(name=name.encode(), lease=lease)).key
        return lambda: locks.Unlock(v3lock_pb2.UnlockRequest(key=key))

    return lambda name: partial(lock, name)


LOCKS: dict[str, Callable[[str], Callable[[str], Lock]]] = {
    "baton": baton_locks,
    "baton-no-wait": partial(baton_locks, waits=False),
    "etcd": etcd_locks,
}
