"""Numbers receipts under a lock. The bug is a token that is checked in one transaction, and a write in the next."""

from contextlib import suppress

import baton
from common import db, fence, fenced_write, main, number

SCHEMA = "CREATE TABLE receipts (number int)"
VIOLATIONS = "SELECT 'receipt ' || number || ' was issued twice' FROM receipts GROUP BY number HAVING count(*) > 1"


def next_number(held: baton.Hold) -> int:
    fence("receipts", held.token)
    return number("SELECT max(number) FROM receipts") + 1


def buggy(client: baton.Client) -> None:
    while True:
        with suppress(baton.Lost), client.lock("receipts") as held:
            receipt = next_number(held)
            with held.effect("receipts") as effect:
                if number("SELECT token FROM fences") == held.token:
                    db().execute("INSERT INTO receipts VALUES (%s)", (receipt,))
                else:
                    effect.skip()


def fixed(client: baton.Client) -> None:
    while True:
        with suppress(baton.Lost), client.lock("receipts") as held:
            fenced_write(held, "receipts", "INSERT INTO receipts VALUES (%s)", next_number(held))


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
