"""An unfenced read-modify-write under the lock of the library that the argument names."""

# Only the nightly check installs the libraries.
# mypy: disable-error-code="import-not-found"

import asyncio
import os
import sys
import time
from urllib.parse import urlsplit

import psycopg

ENDPOINT = urlsplit(os.environ["BATON_ENDPOINTS"].split(",")[0])
db = psycopg.connect(autocommit=True)


def issue() -> None:
    [(count,)] = db.execute("SELECT count(*) FROM issued")
    db.execute("INSERT INTO issued VALUES (%s)", (count,))


def with_tooz() -> None:
    from tooz import coordination

    url = f"etcd3+http://{ENDPOINT.netloc}?lock_timeout=2&membership_timeout=2"
    coordinator = coordination.get_coordinator(url, str(os.getpid()).encode())
    coordinator.start(start_heart=True)
    while True:
        with coordinator.get_lock(b"counter"):
            issue()
        time.sleep(0.05)


def with_etcd3gw() -> None:
    import etcd3gw

    lock = etcd3gw.client(ENDPOINT.hostname, ENDPOINT.port).lock("counter", ttl=2)
    while True:
        if lock.acquire():
            issue()
            lock.release()
        time.sleep(0.05)


async def with_aetcd() -> None:
    import aetcd

    async with aetcd.Client(ENDPOINT.hostname, ENDPOINT.port) as client:
        while True:
            async with client.lock(b"counter", ttl=2):
                issue()
            await asyncio.sleep(0.05)


if sys.argv[1] == "aetcd":
    asyncio.run(with_aetcd())
else:
    {"tooz": with_tooz, "etcd3gw": with_etcd3gw}[sys.argv[1]]()
