#!/usr/bin/env python3
"""Measures uncontended lock and unlock latency of each SDK on Baton, and of the language's etcd client on etcd."""

import argparse
import json
import math
import os
import platform
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

HERE = Path(__file__).resolve().parent
BUILD = HERE / "build"
OPERATIONS = ("lock", "unlock")

# Removes the variables that would override the defaults of a server or a client.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("BATON", "ETCD"))}
ENVIRONMENT["PYTHONPATH"] = f"{HERE.parent}/python/src:{BUILD}/python"
LOOPBACK = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass(frozen=True)
class Language:
    title: str
    etcd_client: str
    warmup_cycles: int
    command: Sequence[str]


LANGUAGES = {
    "python": Language("Python", "grpcio, lock service", 500, [f"{BUILD}/python/bin/python", f"{HERE}/python/latency.py"]),
    "go": Language("Go", "`concurrency.Mutex`", 500, [f"{BUILD}/go/latency"]),
    "typescript": Language("TypeScript", "`etcd3`", 3000, ["node", f"{HERE}/typescript/latency.mjs"]),
    # HotSpot's optimizing compiler takes a method after 5,000 invocations.
    "java": Language("Java", "jetcd", 10000, ["java", "-cp", f"{BUILD}/java/classes:{BUILD}/java/lib/*", "Latency"]),
}

# A batch maps each operation to its latencies in milliseconds.
Batch = dict[str, list[float]]
Rounds = list[Batch]


class BenchmarkError(Exception):
    """A failure that invalidates the run."""


@contextmanager
def running(command: Sequence[str], **streams: Any) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, env=ENVIRONMENT, text=True, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def status(url: str) -> Any:
    with LOOPBACK.open(f"{url}/v3/maintenance/status", data=b"{}", timeout=10) as response:
        return json.load(response)


def free_urls(count: int) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"http://127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def start_cluster(stack: ExitStack, program: str, directory: Path) -> str:
    """Starts three members with default settings, and returns the leader's client URL."""
    directory.mkdir()
    urls = free_urls(6)
    clients, peers = urls[:3], urls[3:]
    log = directory / "log"
    output = stack.enter_context(log.open("a"))
    members = []
    for number, (client, peer) in enumerate(zip(clients, peers, strict=True)):
        flags = {
            "name": f"m{number}",
            "data-dir": f"{directory}/m{number}",
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(f"m{n}={url}" for n, url in enumerate(peers)),
        }
        command = [program, *(f"--{name}={value}" for name, value in flags.items())]
        members.append(stack.enter_context(running(command, stdout=output, stderr=output)))

    deadline = time.monotonic() + 60
    while time.monotonic() < deadline and all(member.poll() is None for member in members):
        time.sleep(0.1)
        try:
            statuses = {url: status(url) for url in clients}
        except OSError:
            continue
        for url, member in statuses.items():
            if all(other.get("leader") == member["header"]["member_id"] for other in statuses.values()):
                return url
    raise BenchmarkError(f"{program} did not form a cluster. The server log ends with:\n{log.read_text()[-2000:]}")


def run_cycles(label: str, client: subprocess.Popen[str], cycles: int) -> Batch:
    assert client.stdin and client.stdout
    print(cycles, file=client.stdin, flush=True)
    line = client.stdout.readline()
    if not line:
        raise BenchmarkError(f"{label}: the client exited with status {client.wait()}")
    milliseconds = [nanoseconds / 1e6 for nanoseconds in json.loads(line)]
    return {"lock": milliseconds[0::2], "unlock": milliseconds[1::2]}


def run_verified(label: str, client: subprocess.Popen[str], leader: str, cycles: int) -> Batch:
    """Runs the cycles, and verifies on the server that each one locked and unlocked."""
    before = status(leader)
    batch = run_cycles(label, client, cycles)
    after = status(leader)
    if after["leader"] != after["header"]["member_id"] or after["raftTerm"] != before["raftTerm"]:
        raise BenchmarkError(f"{label}: the cluster held a leader election; run again on an idle machine")
    # A lock creates a key and an unlock deletes it. A call that did neither would leave the revision unchanged.
    revisions = int(after["header"]["revision"]) - int(before["header"]["revision"])
    if revisions != 2 * cycles:
        raise BenchmarkError(f"{label}: {cycles} cycles committed {revisions} revisions, expected {2 * cycles}")
    return batch


def measure(name: str, leaders: dict[str, str], options: argparse.Namespace) -> dict[str, Rounds]:
    """Returns the rounds of each system. A client serves all rounds from one process, and so warms up once."""
    language = LANGUAGES[name]
    with ExitStack() as stack:
        clients = {}
        for system, leader in leaders.items():
            command = [*language.command, system, leader, f"bench/{name}"]
            clients[system] = stack.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            # Not verified, because opening a Baton session takes a revision of its own.
            run_cycles(f"{name} on {system}", clients[system], options.warmup or language.warmup_cycles)
        results: dict[str, Rounds] = {system: [] for system in leaders}
        for number in range(options.rounds):
            print(f"{name}: round {number + 1} of {options.rounds}", file=sys.stderr)
            for system in sorted(leaders, reverse=number % 2 == 1):
                results[system].append(run_verified(f"{name} on {system}", clients[system], leaders[system], options.cycles))
        return results


def with_range(value: float, per_round: list[float]) -> str:
    return f"{value:.2f} ({min(per_round):.2f}-{max(per_round):.2f})"


def summarize(results: dict[str, Rounds], operation: str) -> list[str]:
    """Returns the table cells: median and p99 of each system, then the ratio of the medians."""
    cells: list[str] = []
    overall, per_round = {}, {}
    for system in ("baton", "etcd"):
        samples = sorted(sample for batch in results[system] for sample in batch[operation])
        overall[system] = median(samples)
        per_round[system] = [median(batch[operation]) for batch in results[system]]
        cells += with_range(overall[system], per_round[system]), f"{samples[math.ceil(0.99 * len(samples)) - 1]:.2f}"
    ratios = [etcd / baton for etcd, baton in zip(per_round["etcd"], per_round["baton"], strict=True)]
    return [*cells, with_range(overall["etcd"] / overall["baton"], ratios)]


def version(program: str, *fields: str) -> str:
    lines = subprocess.check_output([program, "--version"], env=ENVIRONMENT, text=True).splitlines()
    return "; ".join(line for line in lines if line.startswith(fields))


def report(results: dict[str, dict[str, Rounds]], options: argparse.Namespace) -> None:
    print("| SDK | etcd client | Operation | Baton median | Baton p99 | etcd median | etcd p99 | Ratio of medians, etcd / Baton |")
    print("| --- | --- | --- | ---: | ---: | ---: | ---: | ---: |")
    for name, result in results.items():
        for operation in OPERATIONS:
            cells = [LANGUAGES[name].title, LANGUAGES[name].etcd_client, operation, *summarize(result, operation)]
            print(f"| {' | '.join(cells)} |")
    print(f"\nTimes are in milliseconds. Rounds: {options.rounds}, of {options.cycles} cycles each.", end=" ")
    print("Parentheses give the range of the rounds' medians and ratios.\n")
    print(f"- {version(options.batond, 'Baton Version', 'Git SHA', 'Build')}")
    print(f"- {version(options.etcd, 'etcd Version', 'Go Version')}")
    for name in results:
        versions = (BUILD / name / "versions").read_text().strip()
        print(f"- {versions}; {options.warmup or LANGUAGES[name].warmup_cycles} warm-up cycles")
    print(f"- {platform.system()} {platform.machine()}, {os.cpu_count()} CPUs")


def executable(text: str) -> str:
    if path := shutil.which(text):
        return path
    raise argparse.ArgumentTypeError(f"{text!r} is not an executable file")


def positive(text: str) -> int:
    if text.isdecimal() and int(text) > 0:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--batond", type=executable, required=True, metavar="PATH", help="a release build of batond")
    parser.add_argument("--etcd", type=executable, required=True, metavar="PATH", help="the etcd server")
    parser.add_argument("--rounds", type=positive, default=5, help="number of rounds (default: %(default)s)")
    parser.add_argument("--cycles", type=positive, default=1000, help="cycles per client and round (default: %(default)s)")
    parser.add_argument("--warmup", type=positive, help="warm-up cycles per client (default: depends on the language)")
    parser.add_argument("--language", choices=LANGUAGES, action="append", help="may be repeated (default: all)")
    options = parser.parse_args()
    names = options.language or list(LANGUAGES)
    for name in names:
        if not (BUILD / name / "versions").exists():
            raise BenchmarkError(f"the {name} client is not built: run {HERE / 'prepare'}")

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        # Not the system's temporary directory, which may be a tmpfs where fsync costs nothing.
        data = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="data-", dir=BUILD)))
        programs = {"baton": options.batond, "etcd": options.etcd}
        leaders = {system: start_cluster(stack, program, data / system) for system, program in programs.items()}
        results = {name: measure(name, leaders, options) for name in names}
    report(results, options)


if __name__ == "__main__":
    try:
        main()
    except BenchmarkError as error:
        sys.exit(f"error: {error}")
