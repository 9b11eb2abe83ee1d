"""Evidence of when work ran, and the judges of that evidence.

Every time is a reading of the runner's clock, and errs in favour of the SDK: a grant is dated when the runner *hears* of it, and a
successful check when the runner *sends* it. Delays can therefore hide a violation, but cannot produce one.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import combinations, pairwise


@dataclass
class Span:
    """One grant of a lock, leadership or job."""

    resource: str
    holder: str
    token: int
    #: The holder could not have had the grant before this time.
    requested: float
    #: The holder had the grant by this time.
    started: float
    #: At this time or later, the SDK still told the work that the hold was safe.
    safe_at: float | None = None
    #: An operator removed the hold, so the holder may learn of it after its successor has started.
    evicted: bool = False

    def confirm(self, time: float) -> None:
        """Records that the SDK considered the hold safe at `time` or later."""
        self.safe_at = time if self.safe_at is None else max(self.safe_at, time)

    def __str__(self) -> str:
        return f"{self.holder} (token {self.token})"


def violations(spans: Iterable[Span]) -> list[str]:
    """Returns the violations of mutual exclusion, FIFO order and token growth."""
    by_resource: dict[str, list[Span]] = {}
    for span in sorted(spans, key=lambda span: span.token):
        by_resource.setdefault(span.resource, []).append(span)
    return [
        f"{resource}: {problem}"
        for resource, grants in by_resource.items()
        for lower, higher in combinations(grants, 2)
        if (problem := _conflict(lower, higher))
    ]


def _conflict(lower: Span, higher: Span) -> str | None:
    if lower.token == higher.token:
        return f"{lower} and {higher} were granted the same token"
    if higher.started < lower.requested:
        return f"tokens went backwards: {lower} was requested after {higher} had started"
    if not lower.evicted and lower.safe_at is not None and lower.safe_at > higher.started:
        overlap = lower.safe_at - higher.started
        return f"overlap: {lower} was still told that it was safe {overlap:.3f} s after {higher} had started"
    return None


def short_notice(holder: Span, successor: Span, notice: float) -> str | None:
    """Returns a violation if the holder was considered safe less than `notice` seconds before its successor started."""
    if holder.safe_at is None:
        return f"there is no evidence: no check of {holder} succeeded"
    given = successor.started - holder.safe_at
    if given < notice:
        return f"{holder} passed a check only {given:.3f} s before {successor} started; the minimum is {notice:.3f} s"
    return None


def regression(terms: Sequence[int]) -> str | None:
    """Returns a violation if an observer saw an earlier term after a later one."""
    for earlier, later in pairwise(terms):
        if later < earlier:
            return f"the observer went back from term {earlier} to term {later}; it saw {list(terms)}"
    return None
