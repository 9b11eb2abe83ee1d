"""The judges of terms, nested calls, recoveries and restores. Nothing here does IO."""

import math
from collections.abc import Sequence

from ...driver import Command
from ...history import Span, violations
from ..claims import Claim, require

#: Seconds for which a restored cluster grants no hold, if no old holder had a longer TTL.
RESTORE_WAIT = 10
OUTAGE_ERRORS = ("Unavailable", "OutcomeUnknown")
#: The loss signal of the enclosing work ends a call with one of these.
_LOSS_ERRORS = ("Lost", "Cancelled")
#: Seconds until work runs again. `--faults outages` enforces the exact limit.
_RECOVERY_LIMIT = 5
#: A renewal, a release, a close, an open, an acquire and a watch, with one retry each.
_ROUND_TRIPS = 12


def judge_term(old: Span, new: Span, grace: float, *, has_expired: bool) -> None:
    """Judges a candidate's consecutive terms. The first one has ended with a signal or an outage error."""
    if new.token == old.token or old.safe_at is None or has_expired:
        return
    # The grace period begins at the session's deadline, which is after any successful check.
    elapsed = new.started - old.safe_at
    problem = f"{old} lost {old.resource} at most {elapsed:.1f} s into a grace period of {grace} s"
    require(elapsed >= grace, Claim.TERM, problem, [(old.safe_at, f"{old} passes a check"), (new.started, f"{new} starts")])


def judge_call(command: Command, delayed_until: float = -math.inf) -> None:
    """Judges a call that has ended. If it takes a lock, only its own client has ever held that lock.

    Every lock is busy while a restored cluster waits for old holders, which has ended by `delayed_until`.
    """
    assert command.result
    error = command.result.error
    evidence = [(command.sent, f"{command} is sent: {command.fields}"), (command.result.received, str(command.result))]
    if error == "Busy" and command.sent < delayed_until:
        return
    require(error != "Busy", Claim.OWN_RELEASE, f"{command} found {command.fields.get('name')} busy", evidence)
    require(error in (None, *OUTAGE_ERRORS, *_LOSS_ERRORS), Claim.PROGRESS, f"{command} ended with {command.result}", evidence)


def judge_idle(name: str, idle: float, *, delay: float, tolerance: float, wait: float = 0) -> None:
    """Judges a resource without work since the cluster's return. Responses take `delay` seconds, and grants begin after `wait`."""
    limit = wait + _RECOVERY_LIMIT + _ROUND_TRIPS * delay
    problem = f"{name} has been idle for {idle:.1f} s; the limit is {limit:.1f} s, and the tolerance {tolerance:.1f} s"
    require(idle <= limit + tolerance, Claim.SLOW_RECOVERY if delay else Claim.RECOVERY, problem)


def judge_incarnation(span: Span, restored_at: float, ttl: float) -> None:
    """Only a renewal by the restored cluster can keep an older hold valid for a TTL after the restore."""
    if span.started < restored_at and span.safe_at is not None:
        age = span.safe_at - restored_at
        problem = f"{span} still had {span.resource} {age:.1f} s after the restore, with a TTL of {ttl} s"
        require(age < ttl, Claim.INCARNATION, problem, [(span.safe_at, f"{span} passes a check")])


def judge_exclusion(spans: Sequence[Span]) -> None:
    """Judges the holds of all clusters together: a restore excuses neither a lower token nor two holders."""
    for problem in violations(spans):
        require(False, Claim.EXCLUSION, problem)
