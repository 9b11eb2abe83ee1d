"""The command line of the workload."""

import argparse
import asyncio
import contextlib
import dataclasses
import shutil
import sys
import time
import traceback
from pathlib import Path

from .. import cli
from ..cluster import Binaries, Cluster, ClusterOptions
from ..tls import Certificates
from ..trial import Cpus, Group, Rendezvous, Trial
from ..waiting import Failure, expect, now
from .claims import Claim, Violation
from .recoveries.run import RecoveryRun
from .run import Run
from .settings import Faults, Settings

_EVIDENCE_MAX = 20


def _parser() -> argparse.ArgumentParser:
    parser = cli.new_parser("sdk/conformance/workload", "Runs a random application through all of Baton's SDKs at once.")
    add = parser.add_argument
    add("--seed", type=int, default=int(time.time()), help="seed of the first run (default: the time)")
    add("--runs", type=cli.positive, default=1, metavar="N", help="runs, with consecutive seeds (default: 1)")
    add("--faults", type=Faults, choices=list(Faults), default=Faults.NONE, help="faults to inject (default: none)")
    add("--scale", type=cli.positive, default=1, metavar="N", help="run N times as many jobs, for N times as long")
    add("--upgrade-from", type=Path, metavar="FILE", help="start on this server, and upgrade to --batond with --faults=restarts")
    add("--released", action="store_true", help="the SDKs of --sdk are the last release's, which follow older rules")
    return parser


def _report(failure: Exception, trial: Trial) -> str:
    if not isinstance(failure, Failure):
        return f"  The runner failed:\n{''.join(traceback.format_exception(failure))}"
    violation = failure if isinstance(failure, Violation) else Violation(Claim.PROGRESS, str(failure))
    events = [f"{trial.elapsed(time):8.3f} {text}" for time, text in violation.evidence[-_EVIDENCE_MAX:]]
    events += [line for line in trial.timeline if line[9:].startswith("fault: ")]
    events.sort(key=lambda line: float(line[:8]))
    return "\n".join(f"  {line}" for line in (f"Claim: {violation.claim}", f"Problem: {violation}", *events))


async def _run(options: argparse.Namespace, binaries: Binaries, settings: Settings, directory: Path) -> bool:
    """Returns whether the run has passed."""
    began, new = now(), binaries.batond
    directory.mkdir()
    certificates = Certificates(directory / "tls") if options.secure else None
    if certificates:
        await certificates.create()
    if options.upgrade_from:
        # The cluster restarts a member from its own path, with symbolic links resolved.
        binaries = dataclasses.replace(binaries, batond=Path(shutil.copy(options.upgrade_from, directory / "batond")))
    cluster_options = ClusterOptions(quota_bytes=settings.quota_bytes)
    async with contextlib.aclosing(Cluster(directory / "cluster", binaries, certificates, cluster_options)) as cluster:
        await cluster.start()
        if options.upgrade_from:
            binaries.batond.unlink()
            binaries.batond.symlink_to(new)
        group = Group("workload", cluster, Cpus(1), False, Rendezvous(1))
        with contextlib.closing(Trial(group, options.drivers[0], directory / "clients")) as trial:
            try:
                run = RecoveryRun if settings.faults == Faults.RECOVERIES else Run
                summary = await run(trial, settings, options.drivers).perform()
                expect(all(map(new.samefile, await cluster.programs())), f"a member does not run {new}")
            except Exception as failure:
                print(f"FAILED seed {settings.seed} ({now() - began:.0f} s)\n{_report(failure, trial)}")
                print(f"  Logs: {directory}\n  To repeat: add --seed {settings.seed} --runs 1", flush=True)
                return False
    print(f"ok seed {settings.seed} ({now() - began:.0f} s): {summary}", flush=True)
    return True


async def _run_all(options: argparse.Namespace, binaries: Binaries, logs: Path) -> int:
    """Returns the number of failed runs."""
    cli.cancel_on_signals()
    if not options.no_build:
        await cli.build_drivers(options.drivers, logs)
    failures = 0
    for seed in range(options.seed, options.seed + options.runs):
        directory = logs / f"seed-{seed}"
        if not await _run(options, binaries, Settings(seed, options.faults, options.scale, options.released), directory):
            failures += 1
        elif not options.keep_logs:
            shutil.rmtree(directory)
    return failures


def main() -> int:
    parser = _parser()
    options = cli.parse(parser)
    if options.upgrade_from and options.faults != Faults.RESTARTS:
        parser.error("--upgrade-from needs --faults=restarts")
    if options.released:
        options.drivers = [dataclasses.replace(each, infers_busy=True, signals_children=False) for each in options.drivers]
    binaries = cli.find_binaries(parser, options.batond)
    logs = cli.create_log_directory(parser, options.logs, "workload-")
    try:
        failures = asyncio.run(_run_all(options, binaries, logs))
    except (Failure, OSError) as error:
        print(f"cannot run the workload: {error}\nLogs: {logs}", file=sys.stderr)
        return 2
    except asyncio.CancelledError:
        print("interrupted", file=sys.stderr)
        return 1
    if not failures and not options.keep_logs:
        shutil.rmtree(logs)
    print(f"{options.runs - failures} passed, {failures} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
