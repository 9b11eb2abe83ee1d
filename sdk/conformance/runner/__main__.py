"""The command line."""

import argparse
import asyncio
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from .case import Case
from .cluster import Binaries
from .languages import LANGUAGES, SDK, UNSAFE, Language
from .scenarios import ALL_CASES
from .suite import Plan, Suite
from .system import execute
from .waiting import Failure


def _languages(text: str) -> list[Language]:
    known = {language.name: language for language in (*LANGUAGES, UNSAFE)}
    try:
        return [known[name] for name in dict.fromkeys(text.split(","))]
    except KeyError as unknown:
        raise argparse.ArgumentTypeError(f"unknown driver {unknown}: choose from {', '.join(known)}") from None


def _cases(text: str) -> list[Case]:
    selected = set()
    for word in text.split(","):
        found = {case for case in ALL_CASES if word == case.name or (word.isdecimal() and int(word) == case.scenario)}
        if not found:
            raise argparse.ArgumentTypeError(f"unknown scenario {word!r}: use a number from 1 to 34, or a name from --list")
        selected |= found
    return [case for case in ALL_CASES if case in selected]


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="sdk/conformance/run", description="Runs failure scenarios against Baton's SDKs.")
    add = parser.add_argument
    names = ",".join(language.name for language in LANGUAGES)
    add("--drivers", type=_languages, default=LANGUAGES, metavar="LIST", help=f"drivers to test (default: {names})")
    add("--scenarios", type=_cases, default=ALL_CASES, metavar="LIST", help="scenario numbers or case names (default: all)")
    add("--list", action="store_true", help="print the selected cases and exit")
    add("--secure", action="store_true", help="use mutual TLS and a user with minimal permissions")
    add("--quick", action="store_true", help="run only the subset for CI; implies --untimed")
    add("--untimed", action="store_true", help="judge safety and outcomes but not speed, for a loaded machine")
    add("--jobs", type=_positive, default=12, metavar="N", help="cases to run concurrently, each with all drivers (default: 12)")
    add("--no-build", action="store_true", help="use the drivers as they were last built")
    add("--keep-logs", action="store_true", help="keep the logs even if every case passes")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or SDK.parent / "target")
    add("--logs", type=Path, default=target / "test-logs", metavar="DIR", help="directory for the logs (default: target/test-logs)")
    batond = os.environ.get("BATON_BATOND") or target / "debug/batond"
    add(
        "--batond",
        type=Path,
        default=batond,
        metavar="FILE",
        help="server, with batonctl beside it (default: $BATON_BATOND or the debug build)",
    )
    return parser


async def _run(plan: Plan, suite: Suite, directory: Path, *, build: bool) -> None:
    task = asyncio.current_task()
    assert task
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    if build:
        programs = {language.program: language.name for language in reversed(plan.languages)}
        print(f"building {len(programs)} drivers", flush=True)
        await asyncio.gather(*(execute([path, "--build"], directory / f"build-{name}.log", {}) for path, name in programs.items()))
    mode = f"{'secure' if plan.secure else 'plain'}, {'timed' if plan.timed else 'untimed'}"
    print(f"running {len(plan.cases)} cases ({mode}) for {', '.join(each.name for each in plan.languages)}", flush=True)
    await suite.run()


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    cases = [case for case in options.scenarios if case.quick or not options.quick]
    if not cases:
        parser.error("none of the selected scenarios is in the quick subset: omit --quick")
    if options.list:
        for case in cases:
            print(f"{case.name:34} {'quick' if case.quick else '':5}  {case.claim}")
        return 0
    binaries = Binaries(options.batond.absolute(), options.batond.absolute().with_name("batonctl"))
    for binary in (binaries.batond, binaries.batonctl):
        if not binary.is_file():
            parser.error(f"{binary} does not exist: run `cargo build --workspace`, or pass --batond")

    plan = Plan(cases, options.drivers, binaries, options.secure, not (options.untimed or options.quick), options.jobs)
    try:
        options.logs.mkdir(parents=True, exist_ok=True)
        directory = Path(tempfile.mkdtemp(prefix="conformance-", dir=options.logs.absolute()))
    except OSError as error:
        parser.error(f"cannot create a log directory: {error}; pass --logs")
    suite = Suite(plan, directory)
    try:
        asyncio.run(_run(plan, suite, directory, build=not options.no_build))
    except (Failure, OSError) as error:
        print(f"cannot run the scenarios: {error}\nLogs: {directory}", file=sys.stderr)
        return 2
    except asyncio.CancelledError:
        print("interrupted", file=sys.stderr)
    for failure in sorted(suite.failures):
        print(f"\nFAILED {failure}")
    if suite.failures or options.keep_logs:
        print(f"\nLogs: {directory}")
    else:
        shutil.rmtree(directory)
    print(f"{suite.passed} passed, {len(suite.failures)} failed")
    return 0 if suite.passed == len(cases) * len(plan.languages) else 1


if __name__ == "__main__":
    sys.exit(main())
