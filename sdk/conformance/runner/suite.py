"""Runs cases concurrently and reports their results."""

import asyncio
import contextlib
import os
import textwrap
import traceback
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from .case import Case
from .cluster import Binaries, Cluster, ClusterOptions
from .languages import Language
from .tls import Certificates
from .trial import Cpus, Group, Rendezvous, Trial
from .waiting import Failure, now

_TIMELINE_LINES = 12


@dataclass(frozen=True)
class Plan:
    cases: Sequence[Case]
    languages: Sequence[Language]
    binaries: Binaries
    secure: bool
    timed: bool
    jobs: int


class Suite:
    """One run. Every driver goes through a case at the same time, on the same cluster."""

    def __init__(self, plan: Plan, directory: Path) -> None:
        self.passed = 0
        self.failures: list[str] = []
        self._plan = plan
        self._directory = directory
        self._certificates = Certificates(directory / "tls") if plan.secure else None
        self._cpus = Cpus(len(os.sched_getaffinity(0)))
        self._jobs = asyncio.Semaphore(plan.jobs)
        self._finished = 0

    async def run(self) -> None:
        if self._certificates:
            await self._certificates.create()
        async with contextlib.aclosing(self._cluster(self._directory, ClusterOptions())) as shared:
            await shared.start()
            async with asyncio.TaskGroup() as tasks:
                for case in sorted(self._plan.cases, key=lambda case: -case.seconds):
                    tasks.create_task(self._run_case(case, shared))

    def _cluster(self, parent: Path, options: ClusterOptions) -> Cluster:
        return Cluster(parent / "cluster", self._plan.binaries, self._certificates, options)

    async def _run_case(self, case: Case, cluster: Cluster) -> None:
        languages = self._plan.languages
        async with self._jobs:
            began = now()
            async with contextlib.AsyncExitStack() as cleanup:
                try:
                    if case.cluster:
                        cluster = self._cluster(self._directory / case.name, case.cluster)
                        cleanup.push_async_callback(cluster.aclose)
                        await cluster.start()
                except Failure as failure:
                    self.failures += [
                        f"{case.name} [{each.name}]: no cluster; see {cluster.directory}: {failure}" for each in languages
                    ]
                    results = ["FAILED to start its cluster"]
                else:
                    group = Group(case.name, cluster, self._cpus, self._plan.timed, Rendezvous(len(languages)))
                    async with asyncio.TaskGroup() as tasks:
                        trials = [tasks.create_task(self._run_trial(case, group, language)) for language in languages]
                    results = [line for trial in trials for line in trial.result()]
        self._finished += 1
        verdict = "FAIL" if any(line.startswith("FAILED") for line in results) else "ok"
        progress = f"[{self._finished:2}/{len(self._plan.cases)}] {verdict:4} {case.name} ({now() - began:.0f} s)"
        print(progress, *results, sep="\n          ", flush=True)

    async def _run_trial(self, case: Case, group: Group, language: Language) -> list[str]:
        """Returns the lines for the progress report."""
        with contextlib.closing(Trial(group, language, self._directory / case.name / language.name)) as trial:
            problems = []
            try:
                await case.body(trial)
            except Failure as failure:
                problems.append(str(failure))
            except Exception:
                problems.append(f"the runner failed:\n{traceback.format_exc()}")
            finally:
                group.rendezvous.leave()
            problems = trial.problems() + problems
        if not problems:
            self.passed += 1
            return [f"{language.name}: {note}" for note in trial.notes]
        details = [
            f"Claim: {case.claim}",
            *(f"Problem: {problem}" for problem in problems),
            "Last events (seconds on the runner's clock; > command, < event):",
            *(line[:200] for line in trial.timeline[-_TIMELINE_LINES:]),
            f"Load average: {os.getloadavg()[0]:.1f}",
            f"Timeline and driver logs: {trial.directory}",
            f"Member logs: {group.cluster.log}",
        ]
        self.failures.append(f"{case.name} [{language.name}]\n" + textwrap.indent("\n".join(details), "  "))
        return [f"FAILED {language.name}: {problems[0]}"]
