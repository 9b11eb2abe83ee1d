#!/usr/bin/env python3
"""Measures job and lock throughput of each SDK on Baton, and of the language's usual libraries on Redis, etcd and ZooKeeper."""

import argparse
import math
import os
import platform
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import NamedTuple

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
from servers import (
    Server,
    post,
    redis_integer,
    start_cluster,
    start_redis,
    start_zookeeper,
    status,
    zookeeper_status,
    zookeeper_version,
)

NAME = "bench"
RAMP_UP_SECONDS = 0.25
NO_WAIT = "baton-no-wait"  # Baton with background releases.


@dataclass(frozen=True)
class Language:
    title: str
    build: str
    warmup_seconds: float
    command: Sequence[str]
    peers: dict[str, str]  # The library for each of the other servers.


LANGUAGES = {
    "typescript": Language(
        "TypeScript", "typescript", 2, ["node", f"{HERE}/typescript/load.mjs"], {"redis": "BullMQ", "etcd": "etcd3"}
    ),
    "go": Language("Go", "go", 0.25, [f"{BUILD}/go/client", "load"], {"redis": "asynq", "etcd": "clientv3"}),
    "python": Language("Python", "python", 0.25, [PYTHON, f"{HERE}/python/load.py"], {"redis": "Dramatiq", "etcd": "grpcio"}),
    "asyncio": Language("Python asyncio", "python", 0.25, [PYTHON, f"{HERE}/python/load_asyncio.py"], {}),
    "java": Language("Java", "java", 8, ["java", "Load"], {"etcd": "jetcd", "zookeeper": "Curator"}),
}

# Lua expressions for the number of jobs that are not yet acknowledged.
REDIS_BACKLOG = {
    "BullMQ": f"redis.call('llen', 'bull:{NAME}:wait') + redis.call('llen', 'bull:{NAME}:active')",
    "asynq": f"redis.call('llen', 'asynq:{{{NAME}}}:pending') + redis.call('llen', 'asynq:{{{NAME}}}:active')",
    "Dramatiq": f"redis.call('hlen', 'dramatiq:{NAME}.msgs')",
}


class Workload(NamedTuple):
    operation: str
    concurrency: int

    def __str__(self) -> str:
        return f"{self.operation}-{self.concurrency}"


# The pushes come first, because the workers can then use their jobs.
DEFAULT_WORKLOADS = [Workload("push", 100), Workload("work", 100), Workload("work", 1), Workload("lock", 100)]


class Round(NamedTuple):
    rate: float
    client_microseconds: float
    server_microseconds: float


def cpu_seconds(processes: Iterable[subprocess.Popen[str]]) -> float:
    stats = (Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split() for process in processes)
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")


class Contender:
    """A client process and its server. The process serves all rounds, and so warms up once."""

    def __init__(self, stack: ExitStack, language: Language, system: str, server: Server, via: str) -> None:
        self.library = language.peers.get(system, "Baton")
        self.label = f"{language.title} on {system}"
        self.system = system
        self.server = server
        self.via = via
        self.term = self.current_term()
        self.peak_rates: dict[Workload, float] = defaultdict(float)
        self.rounds: dict[Workload, list[Round]] = defaultdict(list)
        urls = server.url if via == "leader" else server.followers[0]
        if via == "follower" and self.library == "Baton":
            urls += f",{server.url}"  # A busy SDK sends its short calls to the leader, if that is one of its endpoints.
        command, variables = [*language.command, system, urls, NAME], server.variables | {"BATON_ENDPOINT_ORDER": "listed"}
        self.client = stack.enter_context(running(command, variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def send(self, command: str, concurrency: int = 0) -> int:
        assert self.client.stdin and self.client.stdout
        if self.client.poll() is None:
            print(command, concurrency, file=self.client.stdin, flush=True)
            if line := self.client.stdout.readline():
                return int(line)
        raise BenchmarkError(f"{self.label}: the client exited with status {self.client.wait()}")

    def current_term(self) -> int:
        if self.library == "Curator":
            # The upper half of a zxid is the leader's epoch.
            return int(zookeeper_status(self.server.url)["Zxid"], 16) >> 32
        return 0 if self.library in REDIS_BACKLOG else int(status(self.server.url, self.server.token)["raftTerm"])

    def backlog(self) -> int:
        if self.library in REDIS_BACKLOG:
            return redis_integer(self.server.url, REDIS_BACKLOG[self.library])
        stats = post(f"{self.server.url}/v1/queue/stats", {"queue": NAME}, self.server.token)
        return sum(int(stats.get(state, 0)) for state in ("free", "taken", "delayed", "dead"))

    def fill(self, jobs: float) -> None:
        missing = jobs - self.backlog()
        if missing > 0:
            pushed = self.send("push", 100)
            target = pushed + missing
            while pushed < target:
                pushed = self.await_progress("push", pushed)
            self.send("stop")

    def completed(self, operation: str) -> int:
        """Returns a number that grows by one with each operation that the server has confirmed."""
        # A handler returns before its job is acknowledged, so only the server can count completions.
        return -self.backlog() if operation == "work" else self.send("count")

    def await_progress(self, operation: str, previous: int) -> int:
        for _ in range(1000):
            time.sleep(0.02)
            if (completed := self.completed(operation)) > previous:
                return completed
        self.send("stop")  # Reports a failed call.
        raise BenchmarkError(f"{self.label}: no {operation} completed in 20 s")

    def sample(self, operation: str) -> tuple[float, ...]:
        return self.completed(operation), time.monotonic(), cpu_seconds([self.client]), cpu_seconds(self.server.processes)

    def run(self, workload: Workload, seconds: float) -> Round:
        """Measures a window in the middle of the load. Repeats it with more jobs if the queue ran empty."""
        operation, concurrency = workload
        expected_rate = self.peak_rates[workload] or 1000
        while True:
            if operation == "work":
                self.fill(1.3 * expected_rate * (RAMP_UP_SECONDS + seconds) + 4 * concurrency)
            initial = self.completed(operation)
            self.send(operation, concurrency)
            self.await_progress(operation, initial)
            time.sleep(RAMP_UP_SECONDS)
            before = self.sample(operation)
            time.sleep(seconds)
            after = self.sample(operation)
            self.send("stop")
            if operation != "work" or -after[0] > 2 * concurrency:
                break
            expected_rate = 1.5 * -initial / (RAMP_UP_SECONDS + seconds)
        count, elapsed, client, server = (end - start for start, end in zip(before, after, strict=True))
        if count <= 0:
            return self.run(workload, 2 * seconds)
        self.peak_rates[workload] = max(self.peak_rates[workload], count / elapsed)
        return Round(count / elapsed, 1e6 * client / count, 1e6 * server / count)

    def finish(self) -> None:
        # A clean exit lets a profiler write its output.
        self.client.communicate(timeout=60)
        if self.current_term() != self.term:
            raise BenchmarkError(f"{self.label}: the cluster held a leader election; run again on an idle machine")


def start_peer(stack: ExitStack, peer: str, options: argparse.Namespace) -> Server:
    if peer == "zookeeper":
        return start_zookeeper(stack)
    return start_cluster(stack, options.etcd) if peer == "etcd" else start_redis(stack, options.redis)


def measure(language: Language, peer: str, workloads: list[Workload], options: argparse.Namespace) -> list[Contender]:
    """Runs the workloads on new servers, and returns Baton's clients followed by its peer's, if any."""
    with ExitStack() as stack:
        servers = {"baton": start_cluster(stack, options.batond, 3 if options.secure or peer != "redis" else 1, options.secure)}
        if options.no_wait and peer != "redis":
            servers[NO_WAIT] = servers["baton"]
        if peer in language.peers and not options.no_peers:
            servers[peer] = start_peer(stack, peer, options)
        roles = ["leader"] if peer == "redis" else dict.fromkeys(options.via)
        contenders = [Contender(stack, language, system, server, via) for system, server in servers.items() for via in roles]
        warmup = options.warmup or language.warmup_seconds
        for contender in contenders:
            for workload in workloads:
                # In steps, so that little is repeated if a queue runs empty while the rate still rises.
                steps = math.ceil(warmup / (1 + RAMP_UP_SECONDS))
                for _ in range(steps):
                    contender.run(workload, max(warmup / steps - RAMP_UP_SECONDS, 0.1))
        for number in range(options.rounds):
            for workload in workloads:
                for contender in reversed(contenders) if number % 2 else contenders:
                    contender.rounds[workload].append(contender.run(workload, options.seconds))
        for contender in contenders:
            contender.finish()
        servers["baton"].shut_down()  # An instrumented build writes its PGO counters only on a clean exit.
        return contenders


def medians(rounds: list[Round]) -> list[str]:
    return [f"{median(column):,.0f}" for column in zip(*rounds, strict=True)]


def row(language: Language, workload: Workload, baton: Contender, peer: Contender | None = None) -> str:
    name = str(workload) if baton.via == "leader" else f"{workload} via {baton.via}"
    if baton.system == NO_WAIT:
        name += ", only Baton's release does not wait"
    cells = [language.title, name, *medians(baton.rounds[workload])]
    if peer:
        ratios = [ours.rate / theirs.rate for ours, theirs in zip(baton.rounds[workload], peer.rounds[workload], strict=True)]
        cells += peer.library, *medians(peer.rounds[workload]), with_range(median(ratios), ratios)
    return f"| {' | '.join(cells)} |{'' if peer else ' |' * 5}"


def parse_workload(text: str) -> Workload:
    operation, _, concurrency = text.partition("-")
    if operation not in ("push", "work", "lock") or not concurrency:
        raise argparse.ArgumentTypeError(f"{text!r} is not push-N, work-N or lock-N")
    return Workload(operation, positive(concurrency))


def duration(text: str) -> float:
    if 0 < float(text) < math.inf:
        return float(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a positive number of seconds")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--batond", type=executable, required=True, metavar="PATH", help="a release build of batond")
    parser.add_argument("--etcd", default="etcd", metavar="PATH", help="the etcd server (default: %(default)s)")
    parser.add_argument("--redis", default="redis-server", metavar="PATH", help="the Redis server (default: %(default)s)")
    parser.add_argument("--lock-peer", choices=["etcd", "zookeeper"], default="etcd", help="default: etcd; zookeeper is for Java")
    parser.add_argument(
        "--via", choices=["leader", "follower"], nargs="+", default=["leader"], help="members that serve locks (default: leader)"
    )
    parser.add_argument("--no-wait", action="store_true", help="also measure Baton's locks with background releases")
    parser.add_argument("--no-peers", action="store_true", help="measure only Baton")
    parser.add_argument("--secure", action="store_true", help="run Baton as three members with TLS and authentication")
    parser.add_argument("--language", choices=LANGUAGES, nargs="+", action="extend", help="default: all")
    defaults = " ".join(map(str, DEFAULT_WORKLOADS))
    parser.add_argument("--workload", type=parse_workload, nargs="+", action="extend", help=f"default: {defaults}")
    parser.add_argument("--rounds", type=positive, default=3, help="number of rounds (default: %(default)s)")
    parser.add_argument("--seconds", type=duration, default=3, help="length of a measurement (default: %(default)s)")
    parser.add_argument("--warmup", type=duration, help="warm-up seconds per workload (default: depends on the language)")
    options = parser.parse_args()
    languages = [LANGUAGES[name] for name in options.language or LANGUAGES]
    builds = dict.fromkeys(language.build for language in languages)
    require_built(builds)
    groups: dict[str, list[Workload]] = defaultdict(list)
    for workload in options.workload or DEFAULT_WORKLOADS:
        groups[options.lock_peer if workload.operation == "lock" else "redis"].append(workload)

    versions = [version(options.batond, "Baton Version", "Git SHA", "Build")]
    for peer in groups:
        if not options.no_peers and any(peer in language.peers for language in languages):
            if peer == "zookeeper":
                versions.append(zookeeper_version())
                continue
            try:
                versions.append(version(getattr(options, peer), "etcd Version", "Redis"))
            except OSError as error:
                parser.error(f"cannot run {peer}: {error}; set --{peer} or --no-peers")
    versions += [(BUILD / name / "versions").read_text().strip() for name in builds]

    print("| SDK | Workload | Baton ops/s | Client µs | Server µs | Peer | Peer ops/s | Client µs | Server µs | Baton / peer |")
    print("| --- | --- | ---: | ---: | ---: | --- | ---: | ---: | ---: | ---: |", flush=True)
    for language in languages:
        for peer, workloads in groups.items():
            contenders = measure(language, peer, workloads, options)
            for workload in workloads:
                for ours in (contender for contender in contenders if contender.library == "Baton"):
                    theirs = (contender for contender in contenders if contender.system == peer and contender.via == ours.via)
                    print(row(language, workload, ours, *theirs), flush=True)
    print(f"\nMedians of {options.rounds} rounds of {options.seconds:g} s, with the range of the ratios.", end=" ")
    print("The µs columns are CPU time per operation.\n")
    if options.secure:
        print("- Baton, but no peer, ran as three members with TLS and authentication")
    for line in (*versions, f"{platform.system()} {platform.machine()}, {os.cpu_count()} CPUs"):
        print(f"- {line}")


if __name__ == "__main__":
    run_main(main)
