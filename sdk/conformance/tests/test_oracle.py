"""The workload's generator, and its judges on bad histories."""

import unittest
from dataclasses import replace

from runner.workload.claims import Claim, Violation
from runner.workload.oracle import Job, Start, judge_end, judge_order, judge_relations, judge_start
from runner.workload.plan import TENANT_CONCURRENCY, Generator, JobPlan, Link, Outcome
from runner.workload.settings import Settings

PAYLOAD = b'{"id": 1234567890123456789}'


def job(*tokens: int, outcomes: tuple[Outcome, ...] = (Outcome.OK,), link: Link = Link.NOTHING) -> Job:
    """Returns a job that was pushed and completed, with a start for each token. A token is also the start's time."""
    made = Job(JobPlan(1, "q", PAYLOAD, outcomes, text="boom"), link=link, pushed={"job": "a"})
    for index, token in enumerate(tokens):
        outcome = outcomes[min(index, len(outcomes) - 1)]
        made.starts.append(Start("w", "a", token, index + 1, "boom", PAYLOAD, token, token + 0.5, outcome))
    made.stored = {"state": "COMPLETED", "job": {}, "output": {"text": PAYLOAD.decode()}}
    return made


class Oracle(unittest.TestCase):
    def violated(self, *jobs: Job, is_strict: bool = True) -> Claim | None:
        try:
            for each in jobs:
                if each.starts:
                    judge_start(each, is_strict=is_strict)
                judge_end(each, is_strict=is_strict)
            judge_order(jobs, is_strict=is_strict)
        except Violation as violation:
            return violation.claim
        return None

    def test_a_seed_determines_the_jobs(self) -> None:
        first, again, other = (Generator(Settings(seed)).bursts() for seed in (1, 1, 2))
        self.assertEqual(first, again)
        self.assertNotEqual(first, other)

    def test_a_correct_history_passes(self) -> None:
        self.assertIsNone(self.violated(job(1, 2, outcomes=(Outcome.FAIL, Outcome.OK)), job(3)))

    def test_only_a_crash_excuses_a_second_start(self) -> None:
        self.assertEqual(self.violated(job(1, 2)), Claim.STARTS)
        self.assertIsNone(self.violated(job(1, 2), is_strict=False))

    def test_a_failure_must_count_as_an_attempt(self) -> None:
        repeated = job(1, 2, outcomes=(Outcome.UNPRINTABLE, Outcome.OK))
        repeated.starts[1].attempt = 1
        self.assertEqual(self.violated(repeated), Claim.OUTCOME)

    def test_no_fault_excuses_a_lost_job(self) -> None:
        lost = job()
        lost.stored = None
        self.assertEqual(self.violated(lost, is_strict=False), Claim.NOT_LOST)

    def test_only_a_push_in_doubt_may_run_after_an_error(self) -> None:
        for error, expected in (("Closed", Claim.NO_EFFECT), ("OutcomeUnknown", None)):
            failed = job(1)
            failed.pushed = {"error": error}
            self.assertEqual(self.violated(failed, is_strict=False), expected)

    def test_a_rounded_number_is_a_changed_value(self) -> None:
        rounded = job(1)
        rounded.stored = {"state": "COMPLETED", "output": {"text": '{"id": 1234567890123456800}'}}
        self.assertEqual(self.violated(rounded), Claim.VALUES)

    def test_no_fault_excuses_the_wrong_order(self) -> None:
        self.assertEqual(self.violated(job(2), job(1), is_strict=False), Claim.ORDER)

    def test_the_last_replacement_must_run(self) -> None:
        self.assertIsNone(self.violated(job(link=Link.REPLACED_KEY), job(1, link=Link.REPLACED_KEY)))
        self.assertEqual(self.violated(job(1, link=Link.REPLACED_KEY), job(link=Link.REPLACED_KEY)), Claim.ORDER)

    def test_a_follow_up_runs_exactly_if_its_parent_is_completed(self) -> None:
        follow_up = job(2)
        follow_up.parent = job(1)
        self.assertIsNone(self.violated(follow_up))
        follow_up.parent.stored = {"state": "DEAD"}
        self.assertEqual(self.violated(follow_up, is_strict=False), Claim.EFFECTS)


def related(made: Job, *, tenant: str = "", after: str = "") -> Job:
    made.plan = replace(made.plan, tenant=tenant, after=after)
    assert made.stored
    made.stored["job"] = made.plan.relations
    return made


def waiting(made: Job, *parts: Job) -> Job:
    made.parts = list(parts)
    return related(made, after="s")


class Relations(unittest.TestCase):
    def violated(self, *jobs: Job, is_strict: bool = False) -> Claim | None:
        try:
            for each in jobs:
                judge_end(each, is_strict=is_strict)
            judge_relations(jobs, is_strict=is_strict)
        except Violation as violation:
            return violation.claim
        return None

    def beside_a_full_tenant(self, extra: Job, *, is_strict: bool = False) -> Claim | None:
        return self.violated(extra, *(related(job(1), tenant="a") for _ in range(TENANT_CONCURRENCY)), is_strict=is_strict)

    def test_a_run_has_tenants_sets_and_added_parts(self) -> None:
        plans = [plan for burst in Generator(Settings(1)).bursts() for plan in burst.jobs]
        uses = [(plan.tenant, plan.after, plan.follow_up and plan.follow_up.part_of) for plan in plans]
        self.assertEqual([any(each) for each in zip(*uses, strict=True)], [True] * 3)

    def test_a_dropped_tenant_is_a_changed_value(self) -> None:
        dropped = job(1)
        dropped.plan = replace(dropped.plan, tenant="a")
        self.assertEqual(self.violated(dropped), Claim.VALUES)

    def test_no_fault_excuses_a_tenant_above_its_limit(self) -> None:
        for token, tenant, expected in ((1, "a", Claim.TENANTS), (2, "a", None), (1, "b", None)):
            self.assertEqual(self.beside_a_full_tenant(related(job(token), tenant=tenant)), expected)

    def test_an_unacknowledged_attempt_counts_only_without_crashes(self) -> None:
        retried = related(job(1, 2, outcomes=(Outcome.FAIL, Outcome.OK)), tenant="a")
        self.assertEqual(self.beside_a_full_tenant(retried, is_strict=True), Claim.TENANTS)
        self.assertIsNone(self.beside_a_full_tenant(retried))

    def test_a_waiting_job_starts_after_the_last_attempt_of_each_part(self) -> None:
        for tokens, expected in (((3, 5), Claim.FAN_IN), ((5,), None)):
            self.assertEqual(self.violated(waiting(job(*tokens), job(1), job(2, 4))), expected)

    def test_a_waiting_job_does_not_overlap_a_part(self) -> None:
        part = job(1)
        part.starts[0].finished = 3
        self.assertEqual(self.violated(waiting(job(2), part)), Claim.FAN_IN)

    def test_an_added_part_counts_unless_its_parents_push_is_in_doubt(self) -> None:
        part, added = job(1), job(3)
        added.parent, added.pushed = part, None
        self.assertEqual(self.violated(waiting(job(2), part, added)), Claim.FAN_IN)
        part.pushed = {"error": "OutcomeUnknown"}
        self.assertIsNone(self.violated(waiting(job(2), part, added)))

    def test_a_waiting_job_must_run(self) -> None:
        for pushed, expected in (({"job": "a"}, Claim.NOT_LOST), ({"error": "Invalid"}, Claim.FAN_IN)):
            stuck = waiting(job(), job(1))
            stuck.pushed, stuck.stored = pushed, None
            self.assertEqual(self.violated(stuck), expected)

    def test_a_replaced_job_may_vanish_but_not_die(self) -> None:
        for stored, expected in ((None, None), ({"state": "DEAD"}, Claim.SUPERSESSION)):
            replaced = job(1, link=Link.REPLACED_KEY)
            replaced.stored = stored
            self.assertEqual(self.violated(replaced), expected)
