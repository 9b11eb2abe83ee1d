"""Records ticks on the elected leader. The bug is a leader that ignores its loss, so that two schedulers run."""

import time

import baton
from common import db, fenced_write, main

SCHEMA = "CREATE TABLE ticks (id serial, token bigint)"
VIOLATIONS = """
SELECT DISTINCT 'leader ' || later.token || ' ticked after leader ' || earlier.token
FROM ticks earlier JOIN ticks later ON later.id = earlier.id + 1 WHERE later.token < earlier.token
"""


def buggy(client: baton.Client) -> None:
    def lead(leadership: baton.Hold) -> None:
        while True:
            time.sleep(0.1)
            with leadership.effect("ticks"):
                db().execute("INSERT INTO ticks (token) VALUES (%s)", (leadership.token,))

    client.election("scheduler").run(lead)


def fixed(client: baton.Client) -> None:
    def lead(leadership: baton.Hold) -> None:
        while not leadership.lost.wait(0.1):
            # After a pause, the loss signal can come too late for one tick, which the fence rejects.
            fenced_write(leadership, "ticks", "INSERT INTO ticks (token) VALUES (%s)", leadership.token)

    client.election("scheduler").run(lead)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
