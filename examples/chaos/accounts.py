"""Makes deposits under a lock. The bug is a second code path that spells the lock's name differently."""

import random
from contextlib import suppress

import baton
from common import db, fence, main, number

SCHEMA = "CREATE TABLE account AS SELECT 0 AS balance, 0 AS deposits"
VIOLATIONS = "SELECT deposits - balance || ' deposits were lost' FROM account WHERE balance <> deposits"


def deposit(client: baton.Client, lock: str) -> None:
    with suppress(baton.Lost), client.lock(lock) as held, held.effect("balance") as effect, db().transaction():
        if fence(lock, held.token):
            balance = number("SELECT balance FROM account")
            db().execute("UPDATE account SET balance = %s, deposits = deposits + 1", (balance + 1,))
        else:
            effect.skip()


def buggy(client: baton.Client) -> None:
    while True:
        deposit(client, random.choice(["accounts/1", "account/1"]))


def fixed(client: baton.Client) -> None:
    while True:
        deposit(client, "accounts/1")


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
