"""The history of each job, and the judges of that history. Nothing here does IO.

Under faults, a job may start again, but the other claims still hold. As in `history`, an event has the time that favours the SDK.
"""

import base64
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from ..api import Json
from .claims import Claim, require
from .plan import DEFAULT_ATTEMPTS, TENANT_CONCURRENCY, JobPlan, Link, Outcome

#: The server truncates an error, and an SDK may put the type's name in front.
_ERROR_PREFIX = 200
#: Seconds after its job's cancellation at which a running handler frees its slot.
_HUNG_SECONDS = 2


@dataclass
class Start:
    """One call of a handler."""

    worker: str
    job_id: str
    token: int
    attempt: int
    last_error: str
    payload: bytes
    received: float
    #: When the runner told the handler to end, and how.
    finished: float | None = None
    outcome: Outcome | None = None
    max_attempts: int | None = None
    batch: Json | None = None


@dataclass(eq=False)
class Job:
    plan: JobPlan
    #: For a follow-up, the job that pushes it.
    parent: Job | None = None
    link: Link = Link.NOTHING
    #: For a job that waits for a set, the planned parts.
    parts: list[Job] = field(default_factory=list)
    #: The `done` event of the push, once there is one. A push whose client was killed has the error `OutcomeUnknown`.
    pushed: Json | None = None
    #: The `done` events of all pushes, of which `pushed` is the most conclusive.
    pushes: list[Json] = field(default_factory=list)
    starts: list[Start] = field(default_factory=list)
    #: When the runner began to cancel the job.
    cancelled: float | None = None
    #: The server's record at the end of the run, if it has one.
    stored: Json | None = None
    events: list[tuple[float, str]] = field(default_factory=list)

    def __str__(self) -> str:
        return f"job {self.plan.number} of {self.plan.queue}"

    def note(self, time: float, text: str) -> None:
        self.events.append((time, f"{self}: {text}"))

    def require(self, condition: object, claim: Claim, problem: str, *others: Job) -> None:
        if not condition:
            require(False, claim, f"{self} {problem}", [event for job in (self, *others) for event in job.events])

    def record_push(self, result: Json) -> None:
        self.pushes.append(result)
        if not self.is_accepted and not (self.is_in_doubt and result.get("error")):
            self.pushed = result

    @property
    def is_cancelled(self) -> bool:
        return self.cancelled is not None

    @property
    def job_id(self) -> str:
        return self.starts[0].job_id if self.starts else str((self.pushed or {}).get("job", ""))

    @property
    def root(self) -> Job:
        """The job that a producer has pushed: this one, or the first of its ancestors."""
        return self.parent.root if self.parent else self

    @property
    def last_start(self) -> Start:
        return max(self.starts, key=lambda start: start.token)

    @property
    def is_in_doubt(self) -> bool:
        return (self.pushed or {}).get("error") == "OutcomeUnknown"

    @property
    def is_accepted(self) -> bool:
        """Whether a push has added the job or replaced a payload with it."""
        if not self.pushed or self.pushed.get("error"):
            return False
        return self.link == Link.REPLACED_KEY or bool(self.plan.unique_key) or not self.pushed.get("existed")

    @property
    def is_completed(self) -> bool:
        return (self.stored or {}).get("state") == "COMPLETED"

    @property
    def is_waiting(self) -> bool:
        """Whether the job must start again as soon as a worker has a slot for it, in a run without faults."""
        if self.link == Link.REPLACED_KEY or self.plan.cancel_after is not None:
            return False
        if any(part.blocks(self) for part in self.parts if part.root.is_accepted or part.root.is_in_doubt):
            return False
        is_pushed = self.parent.has_ended(Outcome.OK) if self.parent else self.is_accepted
        return is_pushed and all(start.outcome for start in self.starts) and len(self.starts) < len(self.plan.outcomes)

    def blocks(self, waiting: Job) -> bool:
        """Whether this part holds up a job that waits for its set, in a run without faults."""
        has_ended = sum(bool(start.outcome) for start in self.starts) >= len(self.plan.outcomes)
        return not has_ended or (self.plan.dies and not waiting.plan.allows_dead_parts)

    def has_ended(self, outcome: Outcome) -> bool:
        return any(start.outcome == outcome for start in self.starts)

    def outcome_of(self, start: Start) -> Outcome:
        return self.plan.outcomes[min(self.starts.index(start), len(self.plan.outcomes) - 1)]


def judge_start(job: Job, *, is_strict: bool) -> None:
    """Judges the latest start of a job."""
    *earlier, start = job.starts
    job.require(
        start.payload == job.plan.payload, Claim.VALUES, f"arrived as {start.payload!r:.200}, not {job.plan.payload!r:.200}"
    )
    claim = Claim.EFFECTS if job.parent else Claim.UNIQUE if job.plan.unique_key else Claim.STARTS
    job.require(start.job_id == job.job_id, claim, "exists twice")
    job.require(start.attempt <= (job.plan.attempts or DEFAULT_ATTEMPTS), Claim.STARTS, "has exceeded its attempts")
    if job.parent:
        job.require(job.parent.has_ended(Outcome.OK), Claim.EFFECTS, "started before its parent had succeeded", job.parent)
    if not is_strict:
        return
    job.require(all(each.outcome for each in earlier), Claim.STARTS, "started again while it was running")
    job.require(len(job.starts) <= len(job.plan.outcomes), Claim.STARTS, "started again after its last outcome")
    failures = sum(each.outcome != Outcome.POSTPONE for each in earlier)
    job.require(start.attempt == failures + 1, Claim.OUTCOME, f"started as attempt {start.attempt} after {failures} failures")
    if earlier and earlier[-1].outcome == Outcome.FAIL:
        _judge_error(job, start.last_error)


def judge_slots(running: Sequence[Job], slots: int, *, frees_hung: bool) -> None:
    """Judges the jobs whose handlers run in one worker, of which the last has just started."""
    start = running[-1].starts[-1]
    hung = sum(frees_hung and job.cancelled is not None and start.received - job.cancelled >= _HUNG_SECONDS for job in running[:-1])
    running[-1].require(len(running) - hung <= slots, Claim.SLOTS, f"exceeds the {slots} slots of {start.worker}")


def _judge_error(job: Job, error: str) -> None:
    text = job.plan.text[:_ERROR_PREFIX]
    job.require(text in error, Claim.VALUES, f"has the error {error!r:.200}, not {text!r}")


def judge_end(job: Job, *, is_strict: bool) -> None:
    """Judges a job once all queues are empty."""
    plan, stored = job.plan, job.stored or {}
    exists = job.parent.is_completed if job.parent else job.is_accepted or (job.is_in_doubt and bool(job.starts))
    if not exists:
        claim = Claim.EFFECTS if job.parent else Claim.NO_EFFECT
        job.require(not job.starts, claim, "ran although it was not pushed", *filter(None, [job.parent]))
        return
    if job.is_cancelled:
        job.require(not stored, Claim.CANCELLATION, f"is {stored.get('state')} after its cancellation")
        return
    # A later push may have replaced the payload, even after a crash of its worker.
    if job.link == Link.REPLACED_KEY and not (is_strict and job.starts):
        return
    job.require(stored, Claim.EFFECTS if job.parent else Claim.NOT_LOST, "is neither completed nor dead-lettered")
    relations = {name: stored.get("job", {}).get(name, "") for name in plan.relations}
    job.require(relations == plan.relations, Claim.VALUES, f"has {relations}, not {plan.relations}")
    if stored["state"] == "BLOCKED":
        has_dead_part = any(part.plan.dies and (part.root.is_accepted or part.root.is_in_doubt) for part in job.parts)
        job.require(has_dead_part and not plan.allows_dead_parts and not job.starts, Claim.FAN_IN, "is still blocked", *job.parts)
        return
    if is_strict:
        job.require(len(job.starts) == len(plan.outcomes), Claim.STARTS, f"is {stored['state']} without all of its outcomes")
        job.require(job.is_completed == job.has_ended(Outcome.OK), Claim.OUTCOME, f"is {stored['state']}")
        if plan.outcomes[-1] in (Outcome.FAIL, Outcome.PERMANENT):
            _judge_error(job, stored["job"].get("last_error", ""))
    if not job.is_completed:
        is_exhausted = stored["job"].get("attempt") == plan.attempts
        job.require(is_exhausted or job.has_ended(Outcome.PERMANENT), Claim.NOT_LOST, "was dead-lettered with attempts left")
        return
    job.require(job.has_ended(Outcome.OK), Claim.NOT_LOST, "is completed although no handler has succeeded")
    if plan.is_json:
        output = stored.get("output", {})
        text = output["text"] if "text" in output else base64.b64decode(output.get("data", "")).decode()
        is_equal = text and json.loads(text) == json.loads(plan.payload)
        job.require(is_equal, Claim.VALUES, f"had the payload {plan.payload!r:.200}, which its handler saw as {text!r:.200}")


def judge_relations(jobs: Sequence[Job], *, is_strict: bool) -> None:
    """Judges tenants, sets and supersession, once all jobs have passed `judge_end`."""
    for tenant in {(job.plan.queue, job.plan.tenant) for job in jobs if job.plan.tenant}:
        _judge_tenant([job for job in jobs if (job.plan.queue, job.plan.tenant) == tenant], is_strict=is_strict)
    for job in jobs:
        if job.plan.after:
            _judge_fan_in(job, is_strict=is_strict)
        if job.link == Link.REPLACED_KEY:
            job.require(job.is_completed or not job.stored, Claim.SUPERSESSION, "was dead-lettered")


def _claimed_starts(job: Job, *, is_strict: bool) -> list[Start]:
    """Returns the starts that certainly had their claim for as long as the handler ran."""
    if is_strict:
        return job.starts
    # An acknowledgement proves the claim. The record of a replaced job may be of a later payload.
    return [job.last_start] if job.is_completed and job.link != Link.REPLACED_KEY else []


def _judge_tenant(jobs: Sequence[Job], *, is_strict: bool) -> None:
    starts = [(job, start) for job in jobs for start in _claimed_starts(job, is_strict=is_strict)]
    for job, start in starts:
        running = [other for other, each in starts if each.finished and each.received <= start.received < each.finished]
        problem = f"started while tenant {job.plan.tenant!r} had {len(running)} running jobs"
        job.require(len(running) <= TENANT_CONCURRENCY, Claim.TENANTS, problem, *(each for each in running if each is not job))


def _judge_fan_in(job: Job, *, is_strict: bool) -> None:
    is_refused = any(push.get("error") == "Invalid" for push in (job.pushed or {}, *job.pushes))
    job.require(not is_refused, Claim.FAN_IN, "was refused although its set was open", *job.parts)
    # A push without a response can add its part after the set has finished.
    for part in (part for part in job.parts if part.root.is_accepted):
        end = part.last_start if part.is_completed else None
        for start in job.starts:
            has_waited = end and end.finished and end.finished < start.received and end.token < start.token
            if job.plan.allows_dead_parts and not part.is_completed:
                # A crash can use up the last attempt, whose handler may still be running or may never have started.
                has_waited = all(each.token < start.token for each in part.starts)
                has_waited &= not is_strict or all(each.finished and each.finished < start.received for each in part.starts)
            job.require(has_waited, Claim.FAN_IN, f"started before its part, {part}, had completed", part)


def judge_current_features(job: Job) -> None:
    """Judges what the last release lacks, once all jobs have passed `judge_end`."""
    limit = job.plan.attempts or DEFAULT_ATTEMPTS
    for start in job.starts:
        job.require(start.max_attempts == limit, Claim.VALUES, f"has max_attempts {start.max_attempts}, not {limit}")
        job.require(job.plan.after or start.batch is None, Claim.BATCH, f"waits for no set, but has the batch {start.batch}")
    # Not every driver has a name for this error.
    is_refused = any(push.get("error") == "QueueFull" or " is full" in push.get("message", "") for push in job.pushes)
    job.require(not is_refused, Claim.ROOM, "was refused")
    if job.plan.after:
        _judge_batch(job)
    if job.plan.unique_key:
        _judge_unique(job)


def _judge_batch(job: Job) -> None:
    batches = [start.batch for start in job.starts] + ([job.stored["job"].get("batch")] if job.stored else [])
    if not batches:
        return
    job.require(None not in batches, Claim.BATCH, f"lacks its batch in {batches}")
    counts = {tuple(int((batch or {}).get(name, 0)) for name in ("total", "finished", "dead")) for batch in batches}
    job.require(len(counts) == 1, Claim.BATCH, f"has a batch that changed after its release: {batches}")
    ((total, finished, dead),) = counts
    job.require(total == finished + dead, Claim.BATCH, f"has unfinished parts in {batches[0]}", *job.parts)
    for name, count, dies in (("finished", finished, False), ("dead", dead, True)):
        least = sum(part.root.is_accepted and part.is_completed != dies for part in job.parts)
        most = least + sum(part.root.is_in_doubt and part.plan.dies == dies for part in job.parts)
        job.require(least <= count <= most, Claim.BATCH, f"counts {count} {name} parts, not {least} to {most}", *job.parts)
    if not job.plan.allows_dead_parts:
        is_blocked = (job.stored or {}).get("state") == "BLOCKED"
        job.require(is_blocked == (dead > 0), Claim.FAN_IN, f"must be blocked exactly if a part is dead: {batches[0]}", *job.parts)


def _judge_unique(job: Job) -> None:
    errors = {push.get("error") or None for push in job.pushes}
    job.require("Invalid" not in errors, Claim.UNIQUE, "was refused")
    accepted = [push for push in job.pushes if not push.get("error")]
    job.require(all(push["job"] == job.job_id for push in accepted), Claim.UNIQUE, "exists twice")
    added = sum(not push.get("existed") for push in accepted)
    job.require(added <= 1, Claim.UNIQUE, f"was added by {added} pushes")
    job.require(added or not accepted or "OutcomeUnknown" in errors, Claim.NO_EFFECT, "existed, although no push had added it")


def judge_order(jobs: Sequence[Job], *, is_strict: bool) -> None:
    """Judges the jobs that share a group or a key, given in the order of their pushes."""
    # A push without a response can take effect after later ones.
    certain = [job for job in jobs if not job.is_in_doubt]
    for earlier, later in pairwise(job for job in certain if job.starts):
        last, first = earlier.last_start, min(later.starts, key=lambda start: start.token)
        later.require(last.token < first.token, Claim.ORDER, f"was claimed before {earlier} had ended", earlier)
        has_waited = last.finished is not None and last.finished < first.received
        later.require(has_waited or not is_strict, Claim.ORDER, f"started while {earlier} was running", earlier)
    succeeded = [job for job in jobs if job.pushed and not job.pushed.get("error")]
    if succeeded and len(certain) == len(jobs):
        first_job, last_job = succeeded[0], succeeded[-1]
        first_job.require(not (first_job.pushed or {}).get("existed"), Claim.ORDER, "was overtaken by a later push", *jobs)
        last_job.require(
            last_job.starts or last_job.link != Link.REPLACED_KEY, Claim.ORDER, "has the last payload, but never ran", *jobs
        )
