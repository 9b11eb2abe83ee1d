"""The evidence about resumed terms, and the tolerance of time limits."""

import asyncio
import unittest
from unittest.mock import Mock, patch

from runner.driver import Command, Driver, Event
from runner.history import Span, violations
from runner.workload.delays import Delays


class Terms(unittest.TestCase):
    def setUp(self) -> None:
        self.spans: list[Span] = []
        self.driver = Driver("driver", Mock(), Mock(), self.spans, lambda _: None)
        self.driver.has_grace = True
        self.candidate = Command(self.driver, 1, {"op": "lead", "name": "election.a"})
        self.candidate.sent = 0
        self.start(self.candidate, at=1)
        self.candidate.works[0].ended = True

    def start(self, candidate: Command, *, at: float) -> None:
        candidate.receive(Event("started", {"work": len(self.driver.works), "token": "7"}, at))
        candidate.works[-1].span.confirm(at)

    def test_a_candidate_may_resume_its_term(self) -> None:
        self.start(self.candidate, at=3)
        self.assertEqual(violations(self.spans), [])

    def test_a_term_must_not_resume_after_another_holder(self) -> None:
        self.spans.append(Span("election.a", "other", 8, 0, 2))
        self.start(self.candidate, at=3)
        self.assertIn("overlap", violations(self.spans)[0])

    def test_a_term_must_not_resume_after_a_forced_release(self) -> None:
        self.spans[0].evicted = True
        self.start(self.candidate, at=3)
        self.assertIn("same token", violations(self.spans)[0])

    def test_a_term_must_not_resume_without_a_grace_period(self) -> None:
        self.driver.has_grace = False
        self.start(self.candidate, at=3)
        self.assertIn("same token", violations(self.spans)[0])

    def test_another_candidate_must_not_repeat_the_token(self) -> None:
        self.start(Command(self.driver, 2, self.candidate.fields), at=3)
        self.assertIn("same token", violations(self.spans)[0])


class Tolerance(unittest.IsolatedAsyncioTestCase):
    async def test_only_time_in_which_a_sample_is_overdue_is_excused(self) -> None:
        delays = Delays()
        for returned in (1, 1.1, 4.2):
            with patch("runner.workload.delays.now", return_value=returned):
                await delays.sample(lambda: asyncio.sleep(0))
        self.assertAlmostEqual(delays.between(1, 1.2), 0)
        self.assertAlmostEqual(delays.between(1, 4.3), 2 * 3)
        self.assertAlmostEqual(delays.between(4.2, 5.3), 2 * 1)
