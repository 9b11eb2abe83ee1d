"""The judges of child work accept what a slow machine can cause, and reject a hold that was given up under that work."""

import unittest
from unittest.mock import AsyncMock, Mock

from runner.history import Span
from runner.workload.children import judge_unreleased, judge_unsignalled, require_replaced
from runner.workload.claims import Violation


def hold(token: int = 7, *, evicted: bool = False) -> Span:
    return Span("lock.a", f"holder-{token}", token, requested=1, started=2, evicted=evicted)


class Unsignalled(unittest.TestCase):
    def test_a_hold_must_not_be_given_up_before_its_signal(self) -> None:
        for end in ("RELEASED", "REVOKED"):
            with self.subTest(end), self.assertRaisesRegex(Violation, "overlap: the child work of holder-7"):
                judge_unsignalled(hold(), hold(8), end)

    def test_the_signal_of_an_expired_or_evicted_hold_may_be_late(self) -> None:
        judge_unsignalled(hold(), hold(8), "EXPIRED")
        judge_unsignalled(hold(evicted=True), hold(8), "RELEASED")


class Unreleased(unittest.TestCase):
    def test_a_hold_may_last_or_expire(self) -> None:
        for end in ("", "EXPIRED"):
            judge_unreleased(hold(), end, read_at=100, grace=0)

    def test_a_hold_must_not_be_given_up_however_long_its_work_takes(self) -> None:
        for end in ("RELEASED", "REVOKED"):
            with self.subTest(end), self.assertRaisesRegex(Violation, "gave up lock.a"):
                judge_unreleased(hold(), end, read_at=100, grace=0)

    def test_only_a_whole_grace_period_excuses_a_release(self) -> None:
        judge_unreleased(hold(), "RELEASED", read_at=3, grace=2)
        with self.assertRaises(Violation):
            judge_unreleased(hold(), "RELEASED", read_at=2.9, grace=2)


def run(*, has_signal: bool, is_safe: bool) -> Mock:
    return Mock(span=hold(), started=2, has_signal=AsyncMock(return_value=has_signal), is_safe=AsyncMock(return_value=is_safe))


class Replaced(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.next_run = run(has_signal=False, is_safe=True)

    async def test_an_earlier_run_that_is_over_is_legal(self) -> None:
        await require_replaced(run(has_signal=True, is_safe=False), self.next_run)

    async def test_an_earlier_run_must_have_its_signal(self) -> None:
        with self.assertRaisesRegex(Violation, "without a signal"):
            await require_replaced(run(has_signal=False, is_safe=False), self.next_run)

    async def test_an_earlier_run_must_fail_its_check(self) -> None:
        with self.assertRaisesRegex(Violation, "passed a check"):
            await require_replaced(run(has_signal=True, is_safe=True), self.next_run)
