"""Issues IDs on the elected leader. The bug is a cache that is kept from one term to the next."""

import functools
import itertools
from collections.abc import Callable, Iterator

import baton
from common import fence, fenced_write, main, number

SCHEMA = "CREATE TABLE ids (id int)"
VIOLATIONS = "SELECT 'ID ' || id || ' was issued twice' FROM ids GROUP BY id HAVING count(*) > 1"


def unused_ids() -> Iterator[int]:
    return itertools.count(number("SELECT max(id) FROM ids") + 1)


def issue(client: baton.Client, load: Callable[[], Iterator[int]]) -> None:
    def lead(leadership: baton.Hold) -> None:
        fence("ids", leadership.token)
        ids = load()
        while not leadership.lost.wait(0.1):
            fenced_write(leadership, "ids", "INSERT INTO ids VALUES (%s)", next(ids))

    while True:
        client.election("sequencer").run(lead)


def buggy(client: baton.Client) -> None:
    issue(client, functools.cache(unused_ids))


def fixed(client: baton.Client) -> None:
    issue(client, unused_ids)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
