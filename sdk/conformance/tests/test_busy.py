"""The judge of `Busy`."""

import base64
import contextlib
import tempfile
import unittest
from pathlib import Path
from unittest.mock import Mock

from runner import cli
from runner.api import Json
from runner.cluster import Cluster, ClusterOptions
from runner.driver import Command, Event
from runner.languages import LANGUAGES
from runner.trial import Cpus, Group, Rendezvous, Trial
from runner.waiting import now
from runner.workload.app import App, Client
from runner.workload.busy import BusyJudge, Revisions, judge_client, wait_queues
from runner.workload.claims import Claim, Violation
from runner.workload.settings import Settings

OWN, OTHER = 1, 2


def entry(session: int, created: int, deleted: int, name: str = "lock.a") -> list[Json]:
    key = base64.b64encode(f"{name}/{created}".encode()).decode()
    return [
        {"kv": {"key": key, "mod_revision": str(created), "lease": str(session)}},
        {"type": "DELETE", "kv": {"key": key, "mod_revision": str(deleted)}},
    ]


def lock(sent: float, ended: float, *, token: int = 0, **fields: object) -> Command:
    """Returns a command that has had the lock with `token`, or else has ended with `Busy`."""
    command = Command(Mock(), 1, {"op": "lock", "name": "lock.a", **fields})
    command.sent = sent
    if token:
        command.receive(Event("started", {"work": 1, "token": str(token)}, sent))
    command.receive(Event("done", {} if token else {"error": "Busy"}, ended))
    return command


def is_true(commands: list[Command], events: list[Json], *, infers_busy: bool = False, reads: range = range(20)) -> bool:
    """Judges the commands on a store whose revision is ten times the time."""
    revisions = Revisions()
    for second in reads:
        revisions.add(second, second, 10 * second)
    # The first hold identifies the client's session.
    queues = wait_queues([*entry(OWN, 1, 2), *events])
    try:
        judge_client([lock(0, 0.3, token=1), *commands], queues, revisions, infers_busy=infers_busy)
    except Violation as violation:
        assert violation.claim == Claim.BUSY
        return False
    return True


class Busy(unittest.TestCase):
    def test_a_try_needs_another_entry_during_its_call(self) -> None:
        for events, expected in (
            (entry(OTHER, 40, 56), True),
            (entry(OTHER, 56, 90), True),
            (entry(OTHER, 10, 50), False),
            (entry(OTHER, 61, 90), False),
            (entry(OTHER, 40, 90, "lock.b"), False),
        ):
            with self.subTest(events):
                self.assertEqual(is_true([lock(5.5, 5.7)], events), expected)

    def test_a_waiter_needs_another_entry_at_its_timeout(self) -> None:
        waiter, own = lock(2.5, 7.6, timeout_ms=5000), entry(OWN, 25, 76)
        self.assertTrue(is_true([waiter], entry(OTHER, 10, 80) + own))
        self.assertFalse(is_true([waiter], entry(OTHER, 10, 40) + own))

    def test_an_inferred_busy_needs_an_entry_only_during_its_wait(self) -> None:
        waiter = lock(2.5, 7.6, timeout_ms=5000)
        self.assertTrue(is_true([waiter], entry(OTHER, 10, 40), infers_busy=True))
        self.assertFalse(is_true([waiter], entry(OTHER, 10, 15), infers_busy=True))

    def test_an_own_hold_counts_only_until_its_block_has_been_left(self) -> None:
        events = entry(OWN, 30, 90)
        self.assertTrue(is_true([lock(3, 5.6, token=30), lock(5.5, 5.7)], events))
        self.assertFalse(is_true([lock(3, 5.4, token=30), lock(5.5, 5.7)], events))

    def test_missing_reads_favour_the_sdk(self) -> None:
        for events in (entry(OTHER, 10, 50), entry(OTHER, 61, 90)):
            self.assertTrue(is_true([lock(5.5, 5.7)], events, reads=range(2)))


class OnCluster(unittest.IsolatedAsyncioTestCase):
    async def test_busy_is_true_only_while_the_store_has_a_holder(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        parser = cli.new_parser("test", "")
        cluster = Cluster(directory / "cluster", cli.find_binaries(parser, parser.parse_args([]).batond), None, ClusterOptions())
        self.addAsyncCleanup(cluster.aclose)
        await cluster.start()
        group = Group("test", cluster, Cpus(1), False, Rendezvous(1))
        trial = self.enterContext(contextlib.closing(Trial(group, LANGUAGES[0], directory / "trial")))
        app, commands = App(trial, Settings(1)), list[Command]()
        app.clients.append(Client(LANGUAGES[0], Mock(commands=commands)))
        judge = BusyJudge(app)

        async def report_busy() -> None:
            await judge.sample()
            commands.append(lock(now(), now()))
            await judge.sample()

        rival = await trial.rival("lock.a")
        await report_busy()
        await rival.release()
        await judge.judge()
        await report_busy()
        with self.assertRaisesRegex(Violation, "lock.a had no other holder or waiter"):
            await judge.judge()
