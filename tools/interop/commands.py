"""Runs the commands in a page of the manual against a member.

They run as in `ctl/tests/docs.rs`: in one shell, with those that only a test needs, and without those below
`<!-- not run: WHY -->`. All of them have to go well. What a block prints may stand right above it: `<!-- prints: TEXT -->`. That
comes in any order, because some commands stay in the background.
"""

import os
import re
import signal
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path
from time import monotonic, sleep

LIMIT_SECONDS = 60
BLOCK = re.compile(
    r"(?:^<!-- (not run|prints): ([^\n]*) -->\n)?^(?:```|<!-- )sh\n(.*?)^(?:```|-->)$", re.MULTILINE | re.DOTALL
)
# The member runs already, and nothing is built.
BEGIN = """set -e
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
batond() { :; }
cargo() { :; }
exec 3<&0 </dev/null
"""
# Commands in the background go on until everything is printed.
END = """
read -r -u 3 || true
kill $(jobs -p) 2>/dev/null || true
wait
"""


def matches(expected, output):
    """Whether the output is that text, in which `*` is anything and ` / ` a new line."""
    if not expected:
        return not output
    pattern = re.escape(expected).replace(r"\*", ".*").replace(r"\ /\ ", "\n")
    return re.fullmatch(pattern + "\n", output) is not None


def run_page(page, member):
    """Gives what is wrong with the commands of a page, or nothing. A page without any gives none of that."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name) / "work"
        directory.mkdir()
        script, expected = "", {Path(name) / "end": "all of them ran"}
        for mark, text, commands in BLOCK.findall(page.read_text()):
            if mark != "not run":
                output = Path(name) / str(len(expected)) if mark else "/dev/null"
                expected |= {output: text} if mark else {}
                script += f"exec >{output}\n{commands}"
        if script:
            script = f"{BEGIN}{script}\nexec >{name}/end\necho all of them ran\n{END}"
            yield run(script.replace("127.0.0.1:2379", member), directory, member, expected)


def run(script, directory, member, expected):
    """`expected` says what has to be in each file in the end."""
    environment = {**os.environ, "ETCDCTL_ENDPOINTS": member, "ETCDCTL_COMMAND_TIMEOUT": "30s"}
    command = ["bash", "-c", script]
    with tempfile.TemporaryFile("w+") as errors:
        shell = subprocess.Popen(
            command, cwd=directory, env=environment, stdin=subprocess.PIPE, stderr=errors, start_new_session=True
        )
        until = monotonic() + LIMIT_SECONDS
        while (found := faults(expected)) and shell.poll() is None and monotonic() < until:
            sleep(0.05)
        try:
            shell.communicate(b"\n", LIMIT_SECONDS)
        except subprocess.TimeoutExpired:
            found.append("commands in the background don't end")
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
        errors.seek(0)
        return "; ".join([*found, errors.read()]) if found else None


def faults(expected):
    outputs = [(file.read_text() if file.exists() else "", text) for file, text in expected.items()]
    return [f"printed {output!r}, not {text!r}" for output, text in outputs if not has_lines(output, text)]


def has_lines(output, text):
    lines, expected = [line for line in output.splitlines() if line], text.split(" / ")
    return len(lines) == len(expected) and all(any(matches(one, f"{line}\n") for line in lines) for one in expected)
