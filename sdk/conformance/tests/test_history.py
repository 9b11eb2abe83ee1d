"""The judges accept legal histories and reject illegal ones."""

import unittest

from runner.history import Span, regression, short_notice, violations


def span(token: int, started: float, safe_at: float | None = None, *, requested: float = 0, resource: str = "lock.a") -> Span:
    return Span(resource, f"holder-{token}", token, requested, started, safe_at)


class Violations(unittest.TestCase):
    def expect_one(self, spans: list[Span], text: str) -> None:
        for order in (spans, spans[::-1]):
            (problem,) = violations(order)
            self.assertIn(text, problem)

    def test_consecutive_holders_are_legal(self) -> None:
        self.assertEqual(violations([span(2, 5, 6), span(1, 1, 4), span(3, 6, 9)]), [])

    def test_a_holder_that_is_safe_after_its_successor_started_overlaps(self) -> None:
        self.expect_one([span(1, 1, 5.25), span(2, 5, 6)], "holder-1 (token 1) was still told that it was safe 0.250 s after")

    def test_an_overlap_is_found_across_a_holder_in_between(self) -> None:
        self.assertEqual(len(violations([span(1, 1, 9), span(2, 2), span(3, 3)])), 2)

    def test_a_waiter_that_jumps_the_queue_is_reported(self) -> None:
        self.expect_one([span(2, 1, 2), span(1, 3, 4)], "overlap")

    def test_a_late_report_of_a_grant_is_not_a_violation(self) -> None:
        self.assertEqual(violations([span(1, 9), span(2, 5, 6)]), [])

    def test_a_repeated_token_is_reported(self) -> None:
        self.expect_one([span(1, 1, 2), span(1, 3, 4)], "same token")

    def test_a_lower_token_for_a_later_request_is_reported(self) -> None:
        self.expect_one([span(2, 1), span(1, 4, requested=3)], "backwards")

    def test_an_evicted_holder_may_overlap_with_its_successor(self) -> None:
        evicted = span(1, 1, 7)
        evicted.evicted = True
        self.assertEqual(violations([evicted, span(2, 5, 6)]), [])

    def test_different_resources_do_not_conflict(self) -> None:
        self.assertEqual(violations([span(1, 1, 9), span(2, 2, 8, resource="lock.b")]), [])

    def test_an_older_confirmation_does_not_erase_evidence(self) -> None:
        holder = span(1, 1)
        holder.confirm(7)
        holder.confirm(2)
        self.expect_one([holder, span(2, 5)], "overlap")


class Notice(unittest.TestCase):
    def test_enough_notice_is_legal(self) -> None:
        self.assertIsNone(short_notice(span(1, 1, 4), span(2, 5), 1))

    def test_short_notice_is_reported_even_without_an_overlap(self) -> None:
        self.assertIn("only 0.500 s", str(short_notice(span(1, 1, 4.5), span(2, 5), 1)))

    def test_a_history_without_evidence_does_not_pass(self) -> None:
        self.assertIn("no evidence", str(short_notice(span(1, 1), span(2, 5), 1)))


class Terms(unittest.TestCase):
    def test_repeated_and_skipped_terms_are_legal(self) -> None:
        self.assertIsNone(regression([3, 3, 7, 20]))

    def test_an_earlier_term_is_reported(self) -> None:
        self.assertIn("from term 7 to term 5", str(regression([3, 7, 5, 9])))
