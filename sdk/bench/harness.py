"""Paths, processes and command-line helpers of the benchmarks."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
BUILD = HERE / "build"
PYTHON = f"{BUILD}/python/bin/python"
JAVA_CLASSES = f"{BUILD}/java/classes"

# Removes the variables that would override the defaults of a server or a client.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("BATON", "ETCD"))}
ENVIRONMENT["PYTHONPATH"] = f"{HERE.parent}/python/src:{BUILD}/python"
ENVIRONMENT["CLASSPATH"] = f"{JAVA_CLASSES}:{BUILD}/java/lib/*"


class BenchmarkError(Exception):
    """A failure that invalidates the run."""


@contextmanager
def running(command: Sequence[str], variables: Mapping[str, str] = {}, **streams: Any) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, env={**ENVIRONMENT, **variables}, text=True, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def with_range(value: float, per_round: list[float]) -> str:
    return f"{value:.2f} ({min(per_round):.2f}-{max(per_round):.2f})"


def version(program: str, *fields: str) -> str:
    lines = subprocess.check_output([program, "--version"], env=ENVIRONMENT, text=True).splitlines()
    return "; ".join(line for line in lines if line.startswith(fields))


def executable(text: str) -> str:
    if path := shutil.which(text):
        return path
    raise argparse.ArgumentTypeError(f"{text!r} is not an executable file")


def positive(text: str) -> int:
    if text.isdecimal() and int(text) > 0:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")


def require_built(languages: Iterable[str]) -> None:
    for name in languages:
        if not (BUILD / name / "versions").exists():
            raise BenchmarkError(f"the {name} client is not built: run {HERE / 'prepare'} {name}")


def run_main(main: Callable[[], None]) -> None:
    # Unwinding stops the servers and deletes their data.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"error: {error}")
