"""Numbers invoices under a lock. The bug is an unfenced write: a paused holder issues a number twice."""

from contextlib import suppress

import baton
from common import db, fence, fenced_write, main, number

SCHEMA = "CREATE TABLE invoices (number int)"
VIOLATIONS = "SELECT 'invoice ' || number || ' was issued twice' FROM invoices GROUP BY number HAVING count(*) > 1"


def buggy(client: baton.Client) -> None:
    while True:
        with suppress(baton.Lost), client.lock("invoicing") as held:
            last = number("SELECT max(number) FROM invoices")
            with held.effect("invoices"):
                db().execute("INSERT INTO invoices VALUES (%s)", (last + 1,))


def fixed(client: baton.Client) -> None:
    while True:
        with suppress(baton.Lost), client.lock("invoicing") as held:
            # Raising the fence before the read keeps a former holder from writing between the read and the write.
            fence("invoices", held.token)
            last = number("SELECT max(number) FROM invoices")
            fenced_write(held, "invoices", "INSERT INTO invoices VALUES (%s)", last + 1)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
