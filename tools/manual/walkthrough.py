"""Follows a page from top to bottom as a reader would: saves its files, runs its commands, and compares their output."""

import re
import subprocess
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from shlex import quote
from tempfile import TemporaryDirectory

from pages import Block
from postgres import postgres
from processes import ROOT, Failure, server, start

TIMEOUT_SECONDS = 600
# A full run also compiles the Rust track's dependencies.
FULL_TIMEOUT_SECONDS = 1800
# The server's revisions, and so its tokens, depend on timing.
TOKEN = re.compile(r"(?<=token )\d+")


def shows(expected: Block, output: str) -> bool:
    """Whether `output` has the expected lines in order. Ignores other text, such as warnings and job notices."""
    variable = re.compile(r"\d[\d.]*") if expected.mark == "varies" else TOKEN
    lines = (variable.sub("0", line.strip()) for line in output.splitlines())
    for shown in (line for line in expected.text.splitlines() if line.strip(".")):
        pattern = ".*".join(re.escape(variable.sub("0", part)) for part in shown.strip().split("..."))
        if not any(re.search(rf"(?<!\w){pattern}(?!\w)", line) for line in lines):
            return False
    return True


def commands(block: Block) -> str:
    """Returns the shell commands that perform a block."""
    if block.language == "bash":
        return block.text
    if block.language == "sql" and block.mark != "file":
        return f"psql -X -v ON_ERROR_STOP=1 <<<{quote(block.text)}"
    name = block.argument if block.mark == "file" else "example.py"
    steps = [f"printf %s {quote(block.text)} >{name}"]
    if block.language in ("python", "go", "rust"):
        steps.append(f'"$CHECKOUT/tools/manual/lint" {block.language} {name} || exit')
    if block.mark != "file":
        steps.append(f"python {name}")
    return "\n".join(steps)


def run_walkthrough(page: Sequence[Block], track: str, full: bool) -> None:
    """Runs the blocks of one track in one shell. Without `full`, skips the slow blocks."""
    page = [block for block in page if block.track in ("", track)]
    expected = {block: after for block, after in pairwise(page) if after.language == "text"}
    steps = [block for block in page if block.language != "text" and (full or block.mark != "slow")]
    # Job control lets the page suspend and resume commands, as in a terminal.
    script = f"set -m\nexec </dev/null\nmkdir work\ncd work\nPATH=$({quote(str(ROOT / 'sdk/python/tools'))})/bin:$PATH\n"
    with TemporaryDirectory() as name, postgres() as variables, server() as endpoint:
        logs = {block: Path(name, f"line-{block.line}") for block in steps}
        for block, log in logs.items():
            script += f"exec &>{quote(str(log))}\nset {'+e' if block in expected else '-e'}\n{commands(block)}\n"
        variables |= {"CHECKOUT": str(ROOT), "FULL_LINT": "1" if full else "", "GOWORK": "off"}
        if full and track == "Rust":
            # Not for each file: the crate compiles only once all its modules exist.
            script += "set -e\ncargo clippy -- -D warnings\n"
        if full and track:
            variables["PYTHONPATH"] = ""  # The track installs the SDK.
        with start(["bash", "-c", f"{script}exit 0"], endpoint, Path(name), variables) as shell:
            try:
                problem = "failed" if shell.wait(FULL_TIMEOUT_SECONDS if full else TIMEOUT_SECONDS) else ""
            except subprocess.TimeoutExpired:
                problem = "timed out"
        outputs = {block: log.read_text() for block, log in logs.items() if log.exists()}
        for block, output in outputs.items():
            if block in expected and not shows(expected[block], output):
                raise Failure(f"{block} {track} printed:\n{output}\nExpected:\n{expected[block].text}")
        if problem:
            block, output = outputs.popitem()
            raise Failure(f"{block} {track} {problem}:\n{output}")
