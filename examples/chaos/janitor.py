"""Cleans up on the elected leader. The bug is a thread that dies in an outage, while its process lives on."""

import threading
from contextlib import suppress

import baton
from common import fenced_write, main

SCHEMA = "CREATE TABLE sweeps (id serial, token bigint)"
VIOLATIONS = """
SELECT DISTINCT 'leader ' || later.token || ' swept after leader ' || earlier.token
FROM sweeps earlier JOIN sweeps later ON later.id = earlier.id + 1 WHERE later.token < earlier.token
"""


def serve(client: baton.Client, *retried: type[Exception]) -> None:
    def clean_up() -> None:
        while True:
            with suppress(*retried), client.election("janitor").campaign() as term:
                while not term.lost.wait(0.1):
                    fenced_write(term, "sweeps", "INSERT INTO sweeps (token) VALUES (%s)", term.token)

    threading.Thread(target=clean_up, daemon=True).start()
    threading.Event().wait()  # stands for a web server


def buggy(client: baton.Client) -> None:
    serve(client, baton.Lost)


def fixed(client: baton.Client) -> None:
    serve(client, baton.Lost, baton.Unavailable, baton.OutcomeUnknown)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
