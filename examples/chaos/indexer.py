"""Writes checkpoints for shards. The bug is a thread that outlives the ownership of its shard."""

import threading
import time

import baton
from common import db, fenced_write, main

SCHEMA = "CREATE TABLE checkpoints (shard text, token bigint, id serial)"
VIOLATIONS = """
SELECT DISTINCT 'a former owner wrote to shard ' || shard
FROM (SELECT *, lag(token) OVER (PARTITION BY shard ORDER BY id) FROM checkpoints) pairs WHERE token < lag
"""
CHECKPOINT = "INSERT INTO checkpoints VALUES (%s, %s)"


def buggy(client: baton.Client) -> None:
    def index(shard: baton.Shard) -> None:
        while True:
            time.sleep(0.2)
            with shard.effect(f"index/{shard.id}"):
                db().execute(CHECKPOINT, (shard.id, shard.token))

    def own(shard: baton.Shard) -> None:
        threading.Thread(target=index, args=(shard,), daemon=True).start()
        shard.stopping.wait()

    client.shards("index", count=4).run(own)


def fixed(client: baton.Client) -> None:
    def own(shard: baton.Shard) -> None:
        while not shard.stopping.wait(0.2):
            fenced_write(shard, f"index/{shard.id}", CHECKPOINT, shard.id, shard.token)

    client.shards("index", count=4).run(own)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
