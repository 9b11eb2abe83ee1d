"""The Baton client, and the work that it protects."""

import os
import sys
import time

import baton

REPLICA = os.environ.get("REPLICA", "local")

# The client connects on first use, so it can be created before gunicorn forks.
client = baton.Client()


def export() -> None:
    with client.lock("django.export", timeout=10) as held:
        work("export", held)


def campaign() -> None:
    """Cleans up whenever this process is the leader, until the client is closed."""
    client.election("django.cleanup").run(clean_up, REPLICA)


def clean_up(term: baton.Hold) -> None:
    while True:
        work("cleanup", term)


def work(task: str, held: baton.Hold) -> None:
    """Stands for a second of work that must not run in two places at once."""
    record("begin", task, held)
    try:
        for _ in range(10):
            held.check()
            time.sleep(0.1)
        record("commit", task, held)
    finally:
        record("end", task, held)


def record(event: str, task: str, held: baton.Hold) -> None:
    sys.stdout.write(f"work {event} {task} {REPLICA} {held.token}\n")
    sys.stdout.flush()
