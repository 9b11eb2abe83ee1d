#!/usr/bin/env python3
"""Measures uncontended lock and unlock latency of each SDK on Baton, and of the language's etcd client on etcd."""

import argparse
import json
import math
import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median

from harness import (
    BUILD,
    HERE,
    PYTHON,
    BenchmarkError,
    executable,
    positive,
    require_built,
    run_main,
    running,
    version,
    with_range,
)
from servers import start_cluster, status

OPERATIONS = ("lock", "unlock")


@dataclass(frozen=True)
class Language:
    title: str
    etcd_client: str
    warmup_cycles: int
    command: Sequence[str]


LANGUAGES = {
    "python": Language("Python", "grpcio, lock service", 500, [PYTHON, f"{HERE}/python/latency.py"]),
    "go": Language("Go", "`concurrency.Mutex`", 500, [f"{BUILD}/go/client", "latency"]),
    "typescript": Language("TypeScript", "`etcd3`", 3000, ["node", f"{HERE}/typescript/latency.mjs"]),
    # HotSpot's optimizing compiler takes a method after 5,000 invocations.
    "java": Language("Java", "jetcd", 10000, ["java", "Latency"]),
}

# A batch maps each operation to its latencies in milliseconds.
Batch = dict[str, list[float]]
Rounds = list[Batch]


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


def measure(name: str, options: argparse.Namespace) -> dict[str, Rounds]:
    """Returns the rounds of each system. A client serves all rounds from one process, and so warms up once."""
    language = LANGUAGES[name]
    with ExitStack() as stack:
        # New clusters, because an earlier client's session would take a revision when it expires.
        programs = {"baton": options.batond, "etcd": options.etcd}
        leaders = {system: start_cluster(stack, program).url for system, program in programs.items()}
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
    require_built(names)
    report({name: measure(name, options) for name in names}, options)


if __name__ == "__main__":
    run_main(main)
