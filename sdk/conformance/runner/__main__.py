"""The command line of the scenarios."""

import argparse
import asyncio
import shutil
import sys
from pathlib import Path

from . import cli
from .case import Case
from .scenarios import ALL_CASES
from .suite import Plan, Suite
from .waiting import Failure


def _cases(text: str) -> list[Case]:
    selected = set()
    for word in text.split(","):
        found = {case for case in ALL_CASES if word == case.name or (word.isdecimal() and int(word) == case.scenario)}
        if not found:
            raise argparse.ArgumentTypeError(f"unknown scenario {word!r}: use a number or a name from --list")
        selected |= found
    return [case for case in ALL_CASES if case in selected]


def _parser() -> argparse.ArgumentParser:
    parser = cli.new_parser("sdk/conformance/run", "Runs failure scenarios against Baton's SDKs.")
    add = parser.add_argument
    add("--scenarios", type=_cases, default=ALL_CASES, metavar="LIST", help="scenario numbers or case names (default: all)")
    add("--list", action="store_true", help="print the selected cases and exit")
    add("--quick", action="store_true", help="run only the subset for CI; implies --untimed")
    add("--untimed", action="store_true", help="judge safety and outcomes but not speed, for a loaded machine")
    add("--jobs", type=cli.positive, default=12, metavar="N", help="cases to run concurrently, each with all drivers (default: 12)")
    return parser


async def _run(plan: Plan, suite: Suite, directory: Path, *, build: bool) -> None:
    cli.cancel_on_signals()
    if build:
        await cli.build_drivers(plan.languages, directory)
    mode = f"{'secure' if plan.secure else 'plain'}, {'timed' if plan.timed else 'untimed'}"
    print(f"running {len(plan.cases)} cases ({mode}) for {', '.join(each.name for each in plan.languages)}", flush=True)
    await suite.run()


def main() -> int:
    parser = _parser()
    options = cli.parse(parser)
    cases = [case for case in options.scenarios if case.quick or not options.quick]
    if not cases:
        parser.error("none of the selected scenarios is in the quick subset: omit --quick")
    if options.list:
        for case in cases:
            print(f"{case.name:34} {'quick' if case.quick else '':5}  {case.claim}")
        return 0
    binaries = cli.find_binaries(parser, options.batond)
    plan = Plan(cases, options.drivers, binaries, options.secure, not (options.untimed or options.quick), options.jobs)
    directory = cli.create_log_directory(parser, options.logs, "conformance-")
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
