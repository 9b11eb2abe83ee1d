"""The registry of cases. A scenario has one case for each of its clauses."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from .cluster import ClusterOptions
from .trial import Trial

Body = Callable[[Trial], Awaitable[None]]


@dataclass(frozen=True)
class Case:
    scenario: int
    title: str
    claim: str
    body: Body
    quick: bool
    seconds: int
    cluster: ClusterOptions | None

    @property
    def name(self) -> str:
        return f"{self.scenario:02}-{self.title}"


CASES: list[Case] = []


def case(scenario: int, *, quick: bool = False, seconds: int = 0, cluster: ClusterOptions | None = None) -> Callable[[Body], Body]:
    """Registers a case.

    `quick` includes it in `--quick`. `seconds` is roughly how long it waits; long cases start first. With `cluster`, the case gets
    a cluster of its own, which it may disrupt.
    """

    def register(body: Body) -> Body:
        title, claim = body.__name__.replace("_", "-"), (body.__doc__ or "").splitlines()[0]
        CASES.append(Case(scenario, title, claim, body, quick, seconds, cluster))
        return body

    return register
