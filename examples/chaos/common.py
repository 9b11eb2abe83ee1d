"""The command line and the database access of the applications. The PG* variables select the PostgreSQL server."""

import argparse
import signal
import sys
import threading
from collections.abc import Callable

import baton
import psycopg

Application = Callable[[baton.Client], None]
RESET = """
DROP SCHEMA IF EXISTS chaos_example CASCADE;
CREATE SCHEMA chaos_example;
CREATE TABLE fences (name text PRIMARY KEY, token bigint);
"""
FENCE = """
INSERT INTO fences VALUES (%s, %s)
ON CONFLICT (name) DO UPDATE SET token = excluded.token WHERE fences.token <= excluded.token
"""
_thread = threading.local()


def db() -> psycopg.Connection:
    """Returns this thread's connection."""
    if not hasattr(_thread, "connection"):
        _thread.connection = psycopg.connect(autocommit=True, options="-c search_path=chaos_example")
    connection: psycopg.Connection = _thread.connection
    return connection


def number(query: str) -> int:
    [(value,)] = db().execute(query)
    return int(value or 0)


def fence(name: str, token: int) -> bool:
    """Stores the token, unless a newer one is stored. Blocks other holders until the transaction ends."""
    return db().execute(FENCE, (name, token)).rowcount == 1


def fenced_write(holder: baton.Hold | baton.Shard, name: str, statement: str, *values: object) -> None:
    with holder.effect(name) as effect, db().transaction():
        if fence(name, holder.token):
            db().execute(statement, values)
        else:
            effect.skip()


def main(schema: str, violations: str, **modes: Application) -> None:
    """Resets the tables, runs one of the modes, or fails if the query `violations` returns any messages."""
    parser = argparse.ArgumentParser()
    parser.add_argument("mode", choices=["setup", "check", *modes])
    mode = parser.parse_args().mode
    if mode == "setup":
        db().execute(RESET + schema)
    elif mode == "check":
        sys.exit("\n".join(message for (message,) in db().execute(violations).fetchmany(5)) or None)
    else:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        with baton.Client() as client:
            modes[mode](client)
