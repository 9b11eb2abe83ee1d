"""Charges orders from a queue. The bug is a handler that is not idempotent: a redelivered job charges twice."""

import time
import uuid

import baton
from common import db, main

SCHEMA = "CREATE TABLE charges (order_id text); CREATE TABLE processed (job_id text PRIMARY KEY)"
VIOLATIONS = "SELECT 'order ' || order_id || ' was charged twice' FROM charges GROUP BY order_id HAVING count(*) > 1"


def load(client: baton.Client) -> None:
    while True:
        client.queue("payments").push(str(uuid.uuid4()))
        time.sleep(0.1)


def buggy(client: baton.Client) -> None:
    def charge(job: baton.Job) -> None:
        with job.effect("charges"):
            db().execute("INSERT INTO charges VALUES (%s)", (job.text,))

    client.queue("payments").work(charge)


def fixed(client: baton.Client) -> None:
    def charge(job: baton.Job) -> None:
        with job.effect("charges") as effect, db().transaction():
            if db().execute("INSERT INTO processed VALUES (%s) ON CONFLICT DO NOTHING", (job.id,)).rowcount == 0:
                effect.skip()
            else:
                db().execute("INSERT INTO charges VALUES (%s)", (job.text,))

    client.queue("payments").work(charge)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed, load=load)
