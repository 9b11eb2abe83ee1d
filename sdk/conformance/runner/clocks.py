"""Skewed clocks for child processes, through libfaketime."""

from pathlib import Path

from .waiting import Failure


def _preload() -> dict[str, str]:
    for library in Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"):
        # The workaround that this disables makes the JVM's timed waits spin.
        return {"LD_PRELOAD": str(library), "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
    raise Failure("libfaketime is missing: install the package faketime")


def at_rate(rate: float) -> dict[str, str]:
    """Returns the environment in which all clocks, including the monotonic one, run at `rate` times their speed."""
    return {**_preload(), "FAKETIME": f"+0 x{rate:.4f}", "FAKETIME_DONT_FAKE_MONOTONIC": "0"}


class WallClock:
    """A wall clock that can be stepped. The monotonic clock is unaffected."""

    #: Seconds until a process notices a step.
    DELAY = 1

    def __init__(self, file: Path) -> None:
        self._file = file

    def environment(self) -> dict[str, str]:
        if not self._file.exists():
            self.set_offset(0)
        return {
            **_preload(),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_CACHE_DURATION": str(self.DELAY),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def set_offset(self, seconds: int) -> None:
        # Replace the file atomically, since it may be read at any time.
        new = self._file.with_suffix(".new")
        new.write_text(f"{seconds:+d}\n")
        new.replace(self._file)
