"""Job handlers and middleware that child processes can import."""

import os
import signal
import time
from datetime import timedelta

from support import PATIENCE

import baton


def obey(job):
    """Acts on a payload of the form `ACTION [KEY]`."""
    action, _, key = job.text.partition(" ")
    if action == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    elif action == "hang":
        time.sleep(2 * PATIENCE)
    elif action == "raise":
        raise ValueError("bad job")
    elif action == "refuse":
        raise baton.JobFailed("malformed", permanent=True)
    else:
        job.check()
        job.set_result(key, str(os.getpid()))


def announce_and_obey(job):
    job.report_progress(1)
    obey(job)


def stamp(queue, headers):
    headers["stamped-for"] = queue


def outer(job, call_next):
    job.headers["path"] = "outer"
    call_next(job)


def inner(job, call_next):
    job.headers["path"] += " inner"
    call_next(job)


def continue_in(job):
    """Pushes a follow-up to the queue that the payload names."""
    job.then_push(job.text, {"parent": job.id}, priority=7)
    job.set_output({"queue": job.queue, "path": job.headers.get("path")})


def postpone(job):
    raise baton.Postpone(timedelta(hours=1))


def count_until_lost(job):
    for percent in range(200):
        job.report_progress(percent, f"step {percent}")
    job.lost.wait(PATIENCE)


def report_effect(job):
    with job.effect("mail"):
        job.set_result(job.text, job.id)


def split(job):
    """Pushes the parts that the payload lists, and a summary, to the queue `QUEUE-parts`."""
    job.set_output(job.then_push_batch(f"{job.queue}-parts", job.json(), ["summary"]))
