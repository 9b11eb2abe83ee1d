"""The claims of the oracle."""

import enum
from collections.abc import Iterable

from ..waiting import Failure


class Claim(enum.StrEnum):
    STARTS = "A job starts exactly as often as its outcomes require."
    OUTCOME = "Every attempt ends with a recorded outcome."
    NOT_LOST = "A job whose push has succeeded is not lost."
    EFFECTS = "The results and follow-ups of a job take effect once, with its acknowledgement."
    NO_EFFECT = "A call that reports an error other than OutcomeUnknown has had no effect."
    ORDER = "Jobs that share a group or a key run one at a time, in the order of their pushes."
    TENANTS = "No more jobs of a tenant run at once than the queue's limit."
    FAN_IN = "A job that waits for a set runs after all parts, including added ones, have completed, or died if it allows that."
    BATCH = "A waiting job's batch counts the total, finished and dead parts of its set."
    UNIQUE = "Within unique_for, a repeated push or batch returns the same jobs, and adds none."
    ROOM = "Follow-ups do not use up the room of direct pushes."
    FULL_STORE = "In a full store, a job is acknowledged if its follow-up is smaller."
    SUPERSESSION = "A replaced job is not dead-lettered."
    VALUES = "Every value arrives unchanged."
    SLOTS = "A worker uses all of its slots while jobs are available, and no more."
    CANCELLATION = "A cancelled job ends, and its handler is signalled."
    HOLDS = "Without a crash, no hold is lost and no call fails."
    EXCLUSION = "Holders do not overlap, and their tokens grow."
    CHILDREN = "Child work is signalled before the client gives its hold up or runs the callback again."
    UNRELEASED = "close() signals an unreleased hold, and never hands it over."
    RELEASE = "A hold or a wait that has ended blocks no other client."
    TIMEOUT = "An acquisition returns within its timeout plus the allowance, and at once if it is cancelled."
    BUSY = "Busy means that another holder or waiter was in the way."
    RECOVERY = "Service resumes when the cluster does."
    ACQUISITION = "Every acquisition makes progress, whatever else its client does."
    SUSPENSION = "Work is signalled before its successor starts, and its hold is invalid until the cluster confirms it."
    CAMPAIGN = "No outage, and no error after the loss signal, ends a campaign."
    TERM = "A term survives an outage that is shorter than its grace period."
    SLOW_RECOVERY = "Recovery needs no faster cluster than normal work."
    OWN_RELEASE = "An acquisition never gets Busy from a hold that its own client has released."
    INCARNATION = "A renewal that reaches another incarnation ends the session."
    SHARDS = "Every shard has a handler, except during a prompt handoff."
    WATCH = "A watch yields every change once, in order."
    PROGRESS = "Every client keeps running, and every call ends."


class Violation(Failure):
    """A claim does not hold. `evidence` has the events that show it, each with its time."""

    def __init__(self, claim: Claim, problem: str, evidence: Iterable[tuple[float, str]] = ()) -> None:
        super().__init__(problem)
        self.claim = claim
        self.evidence = sorted(evidence)


def require(condition: object, claim: Claim, problem: str, evidence: Iterable[tuple[float, str]] = ()) -> None:
    if not condition:
        raise Violation(claim, problem, evidence)
