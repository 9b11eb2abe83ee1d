"""Exports on the elected leader. The bug is a work thread that dies in an outage, while its replica still campaigns."""

import threading
import time
from contextlib import suppress

import baton
from common import fenced_write, main

SCHEMA = "CREATE TABLE exports (id serial, token bigint)"
VIOLATIONS = """
SELECT DISTINCT 'leader ' || later.token || ' exported after leader ' || earlier.token
FROM exports earlier JOIN exports later ON later.id = earlier.id + 1 WHERE later.token < earlier.token
"""


def serve(client: baton.Client, *retried: type[Exception]) -> None:
    candidate = client.election("exporter").candidate("exporter")

    def export() -> None:
        while True:
            time.sleep(0.1)
            with suppress(*retried):
                if (term := candidate.leadership) and not client.kv.get("exports/paused"):
                    fenced_write(term, "exports", "INSERT INTO exports (token) VALUES (%s)", term.token)

    threading.Thread(target=export, daemon=True).start()
    threading.Event().wait()  # stands for a web server


def buggy(client: baton.Client) -> None:
    serve(client)


def fixed(client: baton.Client) -> None:
    serve(client, baton.Unavailable)


if __name__ == "__main__":
    main(SCHEMA, VIOLATIONS, buggy=buggy, fixed=fixed)
