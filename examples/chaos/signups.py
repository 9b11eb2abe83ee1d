"""Welcomes each new user with a job. The bug is a job that is pushed after the commit."""

import time
from collections.abc import Callable
from contextlib import suppress
from threading import Thread

import baton
from common import db, main, number

SCHEMA = """
CREATE TABLE users (id serial, created timestamptz DEFAULT now(), welcomed bool DEFAULT false);
CREATE TABLE outbox (id int)
"""
# The jobs of the newest users can still be queued.
VIOLATIONS = """
SELECT 'user ' || id || ' was never welcomed' FROM users
WHERE NOT welcomed AND created < (SELECT max(created) FROM users) - interval '10 s'
"""
SIGN_UP = "INSERT INTO users DEFAULT VALUES RETURNING id"
TAKE = "DELETE FROM outbox WHERE id IN (SELECT id FROM outbox FOR UPDATE SKIP LOCKED) RETURNING id"


def serve(client: baton.Client, sign_up: Callable[[], object]) -> None:
    def accept() -> None:
        while True:
            with suppress(baton.Unavailable, baton.OutcomeUnknown):
                sign_up()
            time.sleep(0.3)

    def welcome(job: baton.Job) -> None:
        db().execute("UPDATE users SET welcomed = true WHERE id = %s", (job.text,))

    Thread(target=accept, daemon=True).start()
    client.queue("welcome").work(welcome)


def buggy(client: baton.Client) -> None:
    serve(client, lambda: client.queue("welcome").push(str(number(SIGN_UP))))


def fixed(client: baton.Client) -> None:
    def sign_up() -> None:
        with db().transaction():
            db().execute("INSERT INTO outbox VALUES (%s)", (number(SIGN_UP),))
        with db().transaction():
            client.queue("welcome").push_many([str(user) for (user,) in db().execute(TAKE)])

    serve(client, sign_up)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
