"""Converts prices to cents at start-up, and then sells. The bug is a run-once migration that is unsafe to repeat."""

import time
from collections.abc import Callable
from contextlib import suppress

import baton
from common import db, fenced_write, main

SCHEMA = """
CREATE TABLE products AS SELECT 7::numeric AS price;
CREATE TABLE migrations (name text PRIMARY KEY);
CREATE TABLE sales (price numeric)
"""
VIOLATIONS = "SELECT 'a price of 7 dollars became ' || price || ' cents' FROM products WHERE price <> 700"
TO_CENTS = "UPDATE products SET price = price * 100"


def serve(client: baton.Client, migrate: Callable[[baton.Hold], None]) -> None:
    client.once("cents").run(migrate)
    while True:
        time.sleep(0.1)
        with suppress(baton.Lost), client.lock("till") as held:
            fenced_write(held, "sales", "INSERT INTO sales SELECT price FROM products")


def buggy(client: baton.Client) -> None:
    def migrate(_: baton.Hold) -> None:
        db().execute(TO_CENTS)

    serve(client, migrate)


def fixed(client: baton.Client) -> None:
    def migrate(_: baton.Hold) -> None:
        # A holder can die after its commit, before Baton has stored that the task is complete.
        with db().transaction():
            if db().execute("INSERT INTO migrations VALUES ('cents') ON CONFLICT DO NOTHING").rowcount == 1:
                db().execute(TO_CENTS)

    serve(client, migrate)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
