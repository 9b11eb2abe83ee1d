"""Reports an application's external writes to `baton-chaos app`."""

import itertools
import json
import os

from .log import log

_ids = itertools.count(1)


class Effect:
    """A `with` block around one write to an external system. Does nothing unless `BATON_CHAOS_EVENTS` is set.

    The write counts as applied unless the block calls `skip`. After an exception, its outcome counts as unknown.
    """

    def __init__(self, name: str, token: int, **source: str) -> None:
        self._path = os.environ.get("BATON_CHAOS_EVENTS")
        self._event = {"effect": str(name), "token": token, **source, "id": next(_ids)}
        self._skipped = False

    def __enter__(self) -> Effect:
        self._skipped = False
        self._report("begin")
        return self

    def __exit__(self, raised: type[BaseException] | None, *details: object) -> None:
        self._report("skipped" if self._skipped else "unknown" if raised else "done")

    def skip(self) -> None:
        """Records that the write changed nothing, because the system rejected its token or deduplicated it."""
        self._skipped = True

    def _report(self, phase: str) -> None:
        if not self._path:
            return
        try:
            # One unbuffered append keeps the lines of all replicas whole and in order.
            with open(self._path, "ab", buffering=0) as events:
                events.write(json.dumps({**self._event, "phase": phase}).encode() + b"\n")
        except OSError as error:
            log.warning("cannot report an effect to BATON_CHAOS_EVENTS: %s", error)
