"""The oracle and the choices of `workload --faults recoveries`."""

import asyncio
import contextlib
import itertools
import random
import unittest
from collections.abc import Iterator
from unittest.mock import Mock

from runner.driver import Command, Event
from runner.history import Span
from runner.proxy import Proxy
from runner.system import HOST
from runner.waiting import now
from runner.workload.claims import Claim, Violation
from runner.workload.recoveries.oracle import (
    RESTORE_WAIT,
    judge_call,
    judge_exclusion,
    judge_idle,
    judge_incarnation,
    judge_term,
)
from runner.workload.recoveries.plan import draw_timeouts

#: A restored cluster continues at the time in microseconds.
RESTORED_TOKEN = 1_800_000_000_000_000


def term(token: int, started: float, safe_at: float | None = None) -> Span:
    return Span("election.a", "driver", token, 0, started, safe_at)


def try_lock(error: str) -> Command:
    command = Command(Mock(), 1, {"op": "lock", "name": "lock.a", "try": True})
    command.receive(Event("done", {"error": error}, 1))
    return command


class Oracle(unittest.TestCase):
    @contextlib.contextmanager
    def violating(self, claim: Claim) -> Iterator[None]:
        with self.assertRaises(Violation) as raised:
            yield
        self.assertEqual(raised.exception.claim, claim)

    def test_a_term_must_not_end_within_its_grace_period(self) -> None:
        with self.violating(Claim.TERM):
            judge_term(term(7, 1, 10), term(8, 69), 60, has_expired=False)

    def test_a_term_may_end_after_its_grace_period_or_without_one(self) -> None:
        judge_term(term(7, 1, 10), term(8, 70), 60, has_expired=False)
        judge_term(term(7, 1, 10), term(8, 10.1), 0, has_expired=False)

    def test_a_term_may_resume_or_expire(self) -> None:
        judge_term(term(7, 1, 10), term(7, 20), 60, has_expired=False)
        judge_term(term(7, 1, 10), term(8, 20), 60, has_expired=True)

    def test_a_slow_cluster_extends_the_recovery_only_by_its_round_trips(self) -> None:
        judge_idle("election.a", 20, delay=1.7, tolerance=0.5)
        with self.violating(Claim.SLOW_RECOVERY):
            judge_idle("election.a", 50, delay=1.7, tolerance=0.5)
        with self.violating(Claim.RECOVERY):
            judge_idle("election.a", 20, delay=0, tolerance=0.5)

    def test_a_busy_machine_extends_the_recovery(self) -> None:
        judge_idle("election.a", 20, delay=0, tolerance=15)

    def test_a_private_lock_is_never_busy(self) -> None:
        with self.violating(Claim.OWN_RELEASE):
            judge_call(try_lock("Busy"))

    def test_a_lock_is_busy_only_until_a_restored_cluster_has_waited(self) -> None:
        command = try_lock("Busy")
        judge_call(command, delayed_until=command.sent + 1)
        with self.violating(Claim.OWN_RELEASE):
            judge_call(command, delayed_until=command.sent)

    def test_a_call_fails_only_with_an_outage_or_a_loss(self) -> None:
        for error in ("", "Unavailable", "OutcomeUnknown", "Lost", "Cancelled"):
            judge_call(try_lock(error))
        with self.violating(Claim.PROGRESS):
            judge_call(try_lock("Deadlock"))

    def test_the_restored_cluster_must_not_extend_an_older_hold(self) -> None:
        judge_incarnation(term(7, 1, 14), restored_at=10, ttl=5)
        judge_incarnation(term(RESTORED_TOKEN, 12, 30), restored_at=10, ttl=5)
        with self.violating(Claim.INCARNATION):
            judge_incarnation(term(7, 1, 15), restored_at=10, ttl=5)

    def test_a_restore_extends_the_recovery_only_by_its_wait(self) -> None:
        judge_idle("election.a", 15, delay=0, tolerance=0.5, wait=RESTORE_WAIT)
        with self.violating(Claim.RECOVERY):
            judge_idle("election.a", 16, delay=0, tolerance=0.5, wait=RESTORE_WAIT)

    def test_holders_must_not_overlap_across_a_restore(self) -> None:
        judge_exclusion([term(7, 1, 11), term(RESTORED_TOKEN, 12)])
        with self.violating(Claim.EXCLUSION):
            judge_exclusion([term(7, 1, 14), term(RESTORED_TOKEN, 12)])

    def test_a_second_restore_must_not_repeat_or_lower_a_token(self) -> None:
        for token in (RESTORED_TOKEN, RESTORED_TOKEN - 1):
            with self.violating(Claim.EXCLUSION):
                judge_exclusion([term(RESTORED_TOKEN, 12, 14), term(token, 25, 26)])


class Choices(unittest.TestCase):
    def test_the_settings_occur_in_every_order_of_size(self) -> None:
        drawn = (vars(draw_timeouts(random.Random(seed), has_long_grace=False)) for seed in range(200))
        orders = {tuple(sorted(each, key=each.__getitem__)) for each in drawn if each["grace"]}
        self.assertEqual(orders, set(itertools.permutations(("ttl", "grace", "command"))))


class SlowProxy(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
                while line := await reader.readline():
                    writer.write(line.lower())

        server = await self.enterAsyncContext(await asyncio.start_server(echo, HOST))
        self.proxy = self.enterContext(contextlib.closing(Proxy(server.sockets[0].getsockname()[1])))
        await self.proxy.listen()
        self.reader, self.writer = await asyncio.open_connection(HOST, self.proxy.port)
        self.addCleanup(self.writer.close)

    async def test_slow_commits_do_not_delay_a_renewal(self) -> None:
        self.proxy.commit_delay = 3600
        self.writer.write(b"POST /v1/session/renew\n")
        await asyncio.wait_for(self.reader.readline(), 60)
        self.proxy.commit_delay, sent = 0.2, now()
        self.writer.write(b"POST /v1/session/acquire\n")
        await self.reader.readline()
        self.assertGreater(now() - sent, 0.19)

    async def test_responses_keep_their_order_when_the_delay_ends(self) -> None:
        self.proxy.response_delay = 0.3
        self.writer.write(b"first\n")
        await asyncio.sleep(0.1)
        self.proxy.response_delay = 0
        self.writer.write(b"second\n")
        self.assertEqual([await self.reader.readline() for _ in range(2)], [b"first\n", b"second\n"])
