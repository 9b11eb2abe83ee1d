"""The drivers, and what distinguishes their languages."""

from dataclasses import dataclass
from pathlib import Path

SDK = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Language:
    name: str
    program: Path
    arguments: tuple[str, ...] = ()
    #: Option names are checked at run time, not by a compiler.
    dynamic: bool = False
    forks: bool = False
    event_loop: bool = False
    grpc: bool = False
    #: The loss signal cancels or interrupts the work's own task or thread, so a nested call may end with that instead of Lost.
    interrupts: bool = False
    #: The runtime reads the clock through the C library, where libfaketime intercepts it.
    libc_clock: bool = True
    #: At a timeout, the client reports Busy if it has had to wait, without asking the cluster.
    infers_busy: bool = False
    #: The signal reaches child work: it fires when a callback ends, and `close()` signals a bare hold instead of releasing it.
    signals_children: bool = True
    #: The client knows when work has stopped, so it renews a hold until then instead of allowing the work one stop margin.
    awaits_work: bool = False


LANGUAGES = (
    Language("python", SDK / "python/driver/run", dynamic=True, forks=True),
    Language("asyncio", SDK / "python/driver/run", ("--asyncio",), dynamic=True, forks=True, event_loop=True, interrupts=True),
    Language("go", SDK / "go/driver/run", libc_clock=False),
    Language("typescript", SDK / "typescript/driver/run", dynamic=True, event_loop=True),
    Language("java", SDK / "java/driver/run", interrupts=True),
    Language("rust", SDK / "conformance/rust/run", event_loop=True, grpc=True, infers_busy=True, awaits_work=True),
)

#: Holds a lock for as long as a connection lasts. The runner's tests use it to show that the scenarios detect an unsafe client.
UNSAFE = Language("unsafe", SDK / "conformance/tests/unsafe_driver.py")
