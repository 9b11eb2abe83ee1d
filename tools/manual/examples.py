"""Runs the examples of the manual: examples.py [--full | --shell] [PAGE...]"""

import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from languages import BUILDERS, Commands
from pages import Block, blocks
from processes import BATOND, ROOT, Failure, add_application, run_program, run_shell, server
from walkthrough import run_walkthrough

WALKTHROUGHS = ("database.md", "tutorial.md")
# A reader may run these one after another, so they share a server.
FIRST_EXAMPLES = ("README.md", *(f"sdk/{language}/README.md" for language in ("python", "go", "typescript", "java")))
# These compile their dependencies from scratch, which takes too long for the gate.
SLOW_TRACKS = ("Rust",)
CONCURRENT_PAGES = 6

Check = Callable[[], None]


def page_checks(page: list[Block], commands: Commands, *, shell_only: bool) -> Iterator[Check]:
    """Yields the checks of one page, which share a server: first its shell blocks, then each program as the user `shop`."""
    shell = [block for block in page if block.language == "sh"]
    programs = [block for block in page if block in commands]
    # Other shell blocks need more than one server, and only ctl/tests/docs.rs runs them.
    has_one_server = any(block.mark for block in page) and any("batond" in block.text.splitlines() for block in shell)
    runs_shell = bool(shell) and (shell_only or has_one_server)
    if runs_shell or programs:
        with server() as endpoint:
            if runs_shell:
                yield partial(run_shell, shell, endpoint)
            credentials = add_application(endpoint) if programs else {}
            for block in programs:
                yield partial(run_program, block, commands[block], endpoint, credentials)


def run_checks(checks: Iterable[Check]) -> list[bool]:
    """Runs the checks in order, and returns whether each passed."""
    passed = []
    for check in checks:
        try:
            check()
            passed.append(True)
        except Failure as failure:
            print(failure, file=sys.stderr)
            passed.append(False)
    return passed


def main() -> None:
    if not (BATOND.exists() and BATOND.with_name("batonctl").exists()):
        sys.exit(f"{BATOND} or the batonctl beside it does not exist: run cargo build, or set BATON_BATOND")
    full, shell_only = "--full" in sys.argv, "--shell" in sys.argv
    selected = [Path(name).resolve() for name in sys.argv[1:] if name not in ("--full", "--shell")]
    paths = selected or sorted((ROOT / "docs").rglob("*.md"))
    pages = [list(blocks(path)) for path in paths if path.name not in WALKTHROUGHS]
    if not selected:
        pages.append([block for name in FIRST_EXAMPLES for block in blocks(ROOT / name)])
    if shell_only:
        pages = [[block for block in page if block.language == "sh"] for page in pages]
    with TemporaryDirectory() as name, ThreadPoolExecutor(CONCURRENT_PAGES) as pool:
        builds = []
        for language, build in BUILDERS.items():
            if programs := [block for page in pages for block in page if block.language == language]:
                Path(name, language).mkdir()
                builds.append(pool.submit(build, programs, Path(name, language)))
        runs = []
        for page in (list(blocks(path)) for path in paths if path.name in WALKTHROUGHS):
            for track in {block.track for block in page if block.track} or {""}:
                if full or track not in SLOW_TRACKS:
                    runs.append(pool.submit(run_checks, [partial(run_walkthrough, page, track, full)]))
        commands = {block: command for built in builds for block, command in built.result().items()}
        runs += [pool.submit(run_checks, page_checks(page, commands, shell_only=shell_only)) for page in pages]
        passed = [result for run in runs for result in run.result()]
    print(f"{len(passed)} examples, {passed.count(False)} failed")
    sys.exit(not (passed and all(passed)))


if __name__ == "__main__":
    main()
