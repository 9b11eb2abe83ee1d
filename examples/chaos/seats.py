"""Sells seats under a lock. The bug is check-then-act: the seat is found to be free before the lock is acquired."""

from contextlib import suppress

import baton
from common import fence, fenced_write, main, number

SCHEMA = "CREATE TABLE tickets (seat int)"
VIOLATIONS = "SELECT 'seat ' || seat || ' was sold twice' FROM tickets GROUP BY seat HAVING count(*) > 1"


def free_seat() -> int:
    return number("SELECT max(seat) FROM tickets") + 1


def buggy(client: baton.Client) -> None:
    while True:
        seat = free_seat()
        with suppress(baton.Lost), client.lock("seats") as held:
            fenced_write(held, "tickets", "INSERT INTO tickets VALUES (%s)", seat)


def fixed(client: baton.Client) -> None:
    while True:
        with suppress(baton.Lost), client.lock("seats") as held:
            fence("tickets", held.token)
            fenced_write(held, "tickets", "INSERT INTO tickets VALUES (%s)", free_seat())


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
