#!/usr/bin/env python3
"""Measures locks, handoffs and failover on Baton, etcd and ZooKeeper, through their Java clients."""

import argparse
import json
import os
import platform
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from signal import SIGKILL, SIGSTOP, Signals
from statistics import median

from harness import BUILD, BenchmarkError, executable, positive, require_built, run_main, running, version
from servers import Server, start_cluster, status, zookeeper_status, zookeeper_version
from throughput import LANGUAGES, NAME, Contender, Workload, duration, start_peer

JAVA = LANGUAGES["java"]
SYSTEMS = ["baton", "etcd", "zookeeper"]
RATES = {
    "Lock cycles/s, 1 caller": Workload("lock", 1),
    "Lock cycles/s, 100 callers": Workload("lock", 100),
    "Handoffs/s, 2 contenders": Workload("handoff", 2),
    "Handoffs/s, 16 contenders": Workload("handoff", 16),
}
FAULTS = {"Leader killed": SIGKILL, "Leader hangs": SIGSTOP}


def rotation(rounds: int) -> Iterator[str]:
    for number in range(rounds):
        first = number % len(SYSTEMS)
        yield from SYSTEMS[first:] + SYSTEMS[:first]


def start(stack: ExitStack, system: str, options: argparse.Namespace) -> Server:
    return start_cluster(stack, options.batond) if system == "baton" else start_peer(stack, system, options)


def print_row(title: str, samples: list[tuple[str, float]], decimals: int) -> None:
    columns = [[value for name, value in samples if name == system] for system in SYSTEMS]
    spec = f",.{decimals}f"
    cells = [f"{median(values):{spec}} ({min(values):{spec}}-{max(values):{spec}})" for values in columns]
    print(f"| {title} | {' | '.join(cells)} |", flush=True)


def print_rates(options: argparse.Namespace) -> None:
    with ExitStack() as stack:
        clients = {system: Contender(stack, JAVA, system, start(stack, system, options), "leader") for system in SYSTEMS}
        for workload in RATES.values():
            for client in clients.values():
                client.run(workload, options.warmup)
        for title, workload in RATES.items():
            rates = [(system, clients[system].run(workload, options.seconds).rate) for system in rotation(options.rounds)]
            print_row(title, rates, 0)
        for client in clients.values():
            client.finish()


def is_leader(system: str, url: str) -> bool:
    if system == "zookeeper":
        return zookeeper_status(url).get("Mode") == "leader"
    member = status(url)
    return bool(member.get("leader") == member["header"]["member_id"])


def longest_gaps(system: str, fault: Signals, options: argparse.Namespace) -> list[float]:
    """Signals the leader of a new cluster, and returns each client's longest gap in seconds."""
    with ExitStack() as stack:
        server = start(stack, system, options)
        command = ["java", "Failover", system, ",".join([server.url, *server.followers]), NAME]
        client = stack.enter_context(running(command, server.variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert client.stdout
        if client.stdout.readline():
            if not is_leader(system, server.url):
                raise BenchmarkError(f"{system}: the leader changed before the fault; run again on an idle machine")
            server.processes[server.leader].send_signal(fault)
            time.sleep(options.seconds)
            if output := client.communicate("\n")[0]:
                return [gap / 1e9 for gap in json.loads(output)]
        raise BenchmarkError(f"{system} with {fault.name}: the client exited with status {client.wait()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--batond", type=executable, required=True, metavar="PATH", help="a release build of batond")
    parser.add_argument("--etcd", type=executable, default="etcd", metavar="PATH", help="the etcd server (default: %(default)s)")
    parser.add_argument("--rounds", type=positive, default=3, help="number of rounds (default: %(default)s)")
    parser.add_argument("--seconds", type=duration, default=3, help="length of a measurement (default: %(default)s)")
    parser.add_argument(
        "--warmup", type=duration, default=JAVA.warmup_seconds, help="warm-up seconds per rate (default: %(default)s)"
    )
    options = parser.parse_args()
    require_built([JAVA.build])
    setup = [
        version(options.batond, "Baton Version", "Git SHA", "Build"),
        version(options.etcd, "etcd Version"),
        zookeeper_version(),
        (BUILD / JAVA.build / "versions").read_text().strip(),
        f"{platform.system()} {platform.machine()}, {os.cpu_count()} CPUs",
    ]

    print("| Measurement | Baton | etcd (jetcd) | ZooKeeper (Curator) |")
    print("| --- | ---: | ---: | ---: |", flush=True)
    print_rates(options)
    for title, fault in FAULTS.items():
        samples = [(system, longest_gaps(system, fault, options)) for system in rotation(options.rounds)]
        print_row(f"{title}: longest gap in s, median client", [(system, median(gaps)) for system, gaps in samples], 2)
        print_row(f"{title}: longest gap in s, worst client", [(system, max(gaps)) for system, gaps in samples], 2)
    print(f"\nMedian and range of {options.rounds} rounds. Each rate is sampled for {options.seconds:g} s.\n")
    for line in setup:
        print(f"- {line}")


if __name__ == "__main__":
    run_main(main)
