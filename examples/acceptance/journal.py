"""The record of one service's work, and its judges.

All replicas append their output to one file. The kernel orders the appends, so the verdict depends on no clock and on no SDK.
"""

import re
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from runner.waiting import expect, until

_LINE = re.compile(r"work (begin|commit|end) (\w+) (\S+) (\d+)\n")


class Work(NamedTuple):
    task: str
    replica: str
    token: int

    def __str__(self) -> str:
        return f"{self.task} on {self.replica} (token {self.token})"


class Journal:
    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()

    def events(self) -> list[tuple[str, Work]]:
        lines = _LINE.findall(self.path.read_text(errors="replace"))
        return [(event, Work(task, replica, int(token))) for event, task, replica, token in lines]

    def running(self) -> dict[str, Work]:
        """Returns the running work of each task. Fails if work has ever overlapped, or a fencing token has gone back."""
        running: dict[str, Work] = {}
        tokens: dict[str, int] = {}
        for event, work in self.events():
            if event == "begin":
                expect(work.task not in running, f"overlap: {work} began during {running.get(work.task)}")
                expect(work.token >= tokens.get(work.task, 0), f"{work} began after token {tokens.get(work.task)}")
                running[work.task], tokens[work.task] = work, work.token
            elif event == "end":
                expect(running.pop(work.task, None) == work, f"{work} ended without having begun")
        return running

    async def progress(self, task: str, replicas: Collection[str]) -> str:
        """Waits until one of the replicas begins and commits new work, and returns that replica."""
        start = len(self.events())
        committed: list[str] = []

        async def condition() -> bool:
            self.running()
            begun = set()
            for event, work in self.events()[start:]:
                if event == "begin" and work.task == task and work.replica in replicas:
                    begun.add(work)
                elif event == "commit" and work in begun:
                    committed.append(work.replica)
            return bool(committed)

        await until(f"{task} to resume on {' or '.join(replicas)}", condition)
        return committed[-1]
