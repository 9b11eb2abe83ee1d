"""The scenarios. Importing a module registers its cases."""

from ..case import CASES
from . import (
    connecting,
    connections,
    elections,
    jobs,
    locks,
    loss,
    names,
    nesting,
    outages,
    ownership,
    process,
    recovery,
    rollback,
    shards,
    shortcuts,
    shutdown,
    slowness,
    suspension,
    time_skew,
    watches,
)

__all__ = [
    "ALL_CASES",
    "connecting",
    "connections",
    "elections",
    "jobs",
    "locks",
    "loss",
    "names",
    "nesting",
    "outages",
    "ownership",
    "process",
    "recovery",
    "rollback",
    "shards",
    "shortcuts",
    "shutdown",
    "slowness",
    "suspension",
    "time_skew",
    "watches",
]

ALL_CASES = sorted(CASES, key=lambda case: case.scenario)
