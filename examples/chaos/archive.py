"""Archives events from a queue. The bug is a job that is acknowledged while another thread has yet to commit it."""

import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import baton
from common import db, main

SCHEMA = "CREATE TABLE pushed (event text); CREATE TABLE archived (event text PRIMARY KEY)"
VIOLATIONS = "SELECT 'event ' || event || ' was lost' FROM (TABLE pushed EXCEPT TABLE archived) lost"


def load(client: baton.Client) -> None:
    while True:
        event = str(uuid.uuid4())
        client.queue("events").push(event)
        db().execute("INSERT INTO pushed VALUES (%s)", (event,))
        time.sleep(0.1)


def store(event: str) -> None:
    db().execute("INSERT INTO archived VALUES (%s) ON CONFLICT DO NOTHING", (event,))


def buggy(client: baton.Client) -> None:
    def archive(job: baton.Job) -> None:
        writer.submit(store, job.text)

    with ThreadPoolExecutor(1) as writer:
        client.queue("events").work(archive)


def fixed(client: baton.Client) -> None:
    def archive(job: baton.Job) -> None:
        writer.submit(store, job.text).result()

    with ThreadPoolExecutor(1) as writer:
        client.queue("events").work(archive)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed, load=load)
