"""Pays refunds from a queue. The bug is an idempotency key that is committed before the work that it stands for."""

import time
import uuid

import baton
from common import db, main

SCHEMA = "CREATE TABLE claimed (order_id text PRIMARY KEY); CREATE TABLE refunds (order_id text)"
VIOLATIONS = """
SELECT 'order ' || order_id || ' was refunded ' || count(refunds) || ' times'
FROM claimed LEFT JOIN refunds USING (order_id) GROUP BY order_id HAVING count(refunds) <> 1
"""


def load(client: baton.Client) -> None:
    while True:
        client.queue("refunds").push(str(uuid.uuid4()))
        time.sleep(0.1)


def refund(job: baton.Job) -> None:
    if db().execute("INSERT INTO claimed VALUES (%s) ON CONFLICT DO NOTHING", (job.text,)).rowcount == 1:
        db().execute("INSERT INTO refunds VALUES (%s)", (job.text,))


def buggy(client: baton.Client) -> None:
    client.queue("refunds").work(refund)


def fixed(client: baton.Client) -> None:
    def refund_atomically(job: baton.Job) -> None:
        with db().transaction():
            refund(job)

    client.queue("refunds").work(refund_atomically)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed, load=load)
