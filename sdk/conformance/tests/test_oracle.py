"""The workload's generator, and its judges on bad histories."""

import unittest
from dataclasses import replace

from runner.api import Json
from runner.workload.claims import Claim, Violation
from runner.workload.oracle import (
    Job,
    Start,
    judge_current_features,
    judge_end,
    judge_order,
    judge_relations,
    judge_slots,
    judge_start,
)
from runner.workload.plan import DEFAULT_ATTEMPTS, TENANT_CONCURRENCY, Generator, JobPlan, Link, Outcome
from runner.workload.settings import Settings

PAYLOAD = b'{"id": 1234567890123456789}'


def job(*tokens: int, outcomes: tuple[Outcome, ...] = (Outcome.OK,), link: Link = Link.NOTHING) -> Job:
    """Returns a job that was pushed and completed, with a start for each token. A token is also the start's time."""
    made = Job(JobPlan(1, "q", PAYLOAD, outcomes, text="boom"), link=link, pushed={"job": "a"})
    for index, token in enumerate(tokens):
        outcome = outcomes[min(index, len(outcomes) - 1)]
        made.starts.append(Start("w", "a", token, index + 1, "boom", PAYLOAD, token, token + 0.5, outcome, DEFAULT_ATTEMPTS))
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


def dead(*tokens: int) -> Job:
    made = job(*tokens, outcomes=(Outcome.PERMANENT,))
    made.stored = {"state": "DEAD", "job": {"last_error": "boom"}}
    return made


def batch(made: Job, *parts: Job, counts: tuple[int, int, int], allows_dead_parts: bool = False) -> Job:
    """Returns a waiting job whose starts and record have these counts. Without a start, it is still blocked."""
    made.plan = replace(waiting(made, *parts).plan, allows_dead_parts=allows_dead_parts)
    outcome = dict(zip(("total", "finished", "dead"), counts, strict=True))
    for start in made.starts:
        start.batch = outcome
    assert made.stored
    made.stored["job"]["batch"] = {name: str(count) for name, count in outcome.items() if count}
    if not made.starts:
        made.stored["state"] = "BLOCKED"
    return made


def unique(*pushes: Json) -> Job:
    made = job(1)
    made.plan, made.pushed = replace(made.plan, unique_key="k"), None
    for push in pushes:
        made.record_push(push)
    return made


ADDED: Json = {"job": "a"}
EXISTED: Json = {"job": "a", "existed": True}
IN_DOUBT: Json = {"error": "OutcomeUnknown"}


class CurrentFeatures(unittest.TestCase):
    def violated(self, made: Job, *, is_strict: bool = False) -> Claim | None:
        try:
            if made.starts:
                judge_start(made, is_strict=is_strict)
            judge_end(made, is_strict=is_strict)
            judge_relations([made], is_strict=is_strict)
            judge_current_features(made)
        except Violation as violation:
            return violation.claim
        return None

    def test_only_current_sdks_get_dead_parts_and_unique_batches(self) -> None:
        for is_released in (False, True):
            plans = [plan for burst in Generator(Settings(1, is_released=is_released)).bursts() for plan in burst.jobs]
            broken = {plan.part_of for plan in plans if plan.part_of and plan.dies}
            uses = [
                (it.after in broken and not it.allows_dead_parts, it.allows_dead_parts, it.after and it.unique_key) for it in plans
            ]
            self.assertEqual([any(each) for each in zip(*uses, strict=True)], [not is_released] * 3)

    def test_a_start_has_the_limit_of_its_job(self) -> None:
        for limit, expected in ((DEFAULT_ATTEMPTS, None), (0, Claim.VALUES), (None, Claim.VALUES)):
            made = job(1)
            made.starts[0].max_attempts = limit
            self.assertEqual(self.violated(made), expected)

    def test_the_default_limits_the_attempts(self) -> None:
        self.assertEqual(self.violated(job(*range(DEFAULT_ATTEMPTS + 1))), Claim.STARTS)

    def test_only_a_hung_handler_frees_its_slot(self) -> None:
        old = job(1)
        old.cancelled = 8
        judge_slots([old, job(10)], 1, frees_hung=True)
        for running, frees_hung in (([old, job(9)], True), ([job(1), job(10)], True), ([old, job(10)], False)):
            with self.assertRaisesRegex(Violation, "exceeds the 1 slots"):
                judge_slots(running, 1, frees_hung=frees_hung)

    def test_a_direct_push_has_room(self) -> None:
        for result in ({"error": "QueueFull"}, {"error": "Other", "message": 'queue "q" is full'}):
            refused = Job(job().plan)
            refused.record_push(result)
            self.assertEqual(self.violated(refused), Claim.ROOM)

    def test_a_batch_agrees_with_the_history(self) -> None:
        for counts in ((3, 2, 1), (4, 2, 1), (2, 1, 1), (3, 3, 0), (4, 2, 2)):
            made = batch(job(4), job(1), job(2), dead(3), counts=counts, allows_dead_parts=True)
            self.assertEqual(self.violated(made), None if counts == (3, 2, 1) else Claim.BATCH)

    def test_a_part_in_doubt_counts_at_most_once(self) -> None:
        part = job(2)
        part.pushed = IN_DOUBT
        for count, expected in ((1, None), (2, None), (3, Claim.BATCH)):
            self.assertEqual(self.violated(batch(job(3), job(1), part, counts=(count, count, 0))), expected)

    def test_every_start_has_the_same_batch(self) -> None:
        for first in (None, {"total": 2, "finished": 2, "dead": 0}):
            made = batch(job(2, 3), job(1), counts=(1, 1, 0))
            made.starts[0].batch = first
            self.assertEqual(self.violated(made), Claim.BATCH)

    def test_only_a_waiting_job_has_a_batch(self) -> None:
        made = job(1)
        made.starts[0].batch = {}
        self.assertEqual(self.violated(made), Claim.BATCH)

    def test_a_dead_part_blocks_exactly_the_jobs_that_do_not_allow_it(self) -> None:
        for tokens in ((), (2,)):
            for allows in (False, True):
                made = batch(job(*tokens), dead(1), counts=(1, 0, 1), allows_dead_parts=allows)
                self.assertEqual(self.violated(made, is_strict=True), None if allows == bool(tokens) else Claim.FAN_IN)

    def test_a_dead_part_in_doubt_blocks_if_the_batch_counts_it(self) -> None:
        part = dead(1)
        part.pushed = IN_DOUBT
        self.assertEqual(self.violated(batch(job(2), part, counts=(1, 0, 1))), Claim.FAN_IN)

    def test_a_job_without_a_dead_part_does_not_stay_blocked(self) -> None:
        self.assertEqual(self.violated(batch(job(), job(1), counts=(1, 1, 0))), Claim.FAN_IN)

    def test_a_job_that_allows_dead_parts_waits_for_their_last_attempt(self) -> None:
        self.assertEqual(self.violated(batch(job(2), dead(1, 3), counts=(1, 0, 1), allows_dead_parts=True)), Claim.FAN_IN)

    def test_only_a_crash_lets_a_dead_parts_handler_outlast_the_wait(self) -> None:
        part = dead(1)
        part.starts[0].finished = 3
        made = batch(job(2), part, counts=(1, 0, 1), allows_dead_parts=True)
        self.assertEqual((self.violated(made), self.violated(made, is_strict=True)), (None, Claim.FAN_IN))

    def test_a_repeated_push_returns_the_same_job(self) -> None:
        self.assertIsNone(self.violated(unique(ADDED, IN_DOUBT, EXISTED)))
        for repeated in (ADDED, {"job": "b"}, {"job": "b", "existed": True}, {"error": "Invalid"}):
            self.assertEqual(self.violated(unique(ADDED, repeated)), Claim.UNIQUE)

    def test_a_unique_job_does_not_run_under_a_second_id(self) -> None:
        rerun = unique(ADDED, IN_DOUBT)
        rerun.starts.append(replace(rerun.starts[0], job_id="b", token=2))
        self.assertEqual(self.violated(rerun), Claim.UNIQUE)

    def test_only_a_push_in_doubt_adds_a_job_unseen(self) -> None:
        self.assertIsNone(self.violated(unique(IN_DOUBT, {"error": "Closed"})))
        self.assertIsNone(self.violated(unique(IN_DOUBT, EXISTED)))
        self.assertEqual(self.violated(unique({"error": "Closed"}, EXISTED)), Claim.NO_EFFECT)
