"""Runs servers, example programs and shell blocks, and compares their output with the page."""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from pages import Block

ROOT = Path(__file__).resolve().parents[2]
BATOND = Path(os.environ.get("BATON_BATOND") or ROOT / "target/debug/batond").resolve()
DEFAULT_ENDPOINT = re.compile(r"(127\.0\.0\.1|localhost):2379")
TIMEOUT_SECONDS = 120

# The server is already running, and nothing is built.
SHELL_PRELUDE = """set -e
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
batond() { :; }
cargo() { :; }
exec 3<&0 </dev/null
"""
# Background commands keep running until standard input closes.
SHELL_CLEANUP = """
read -r -u 3 || true
kill $(jobs -p) 2>/dev/null || true
wait
"""


class Failure(Exception):
    """An example failed, or printed something other than its page says."""


@contextmanager
def server() -> Iterator[str]:
    """Runs `batond --dev`, and yields its address. Its log goes to standard error, without the audit records."""
    command = (BATOND, "--dev", "--enable-v2", "--bcrypt-cost=4")
    with (
        subprocess.Popen(("grep", "-v", '"msg":"audit"'), stdin=subprocess.PIPE, stdout=sys.stderr) as log,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log.stdin, text=True) as process,
    ):
        try:
            assert process.stdout
            url = process.stdout.readline().strip()
            if not url:
                raise Failure(f"{BATOND} --dev exited before it was ready")
            yield url.removeprefix("http://")
        finally:
            process.terminate()


def add_application(endpoint: str) -> dict[str, str]:
    """Enables authentication, and returns the credentials of the manual's application, with the default grants of `app add`."""
    batonctl = (BATOND.with_name("batonctl"), f"--endpoints={endpoint}", "--command-timeout=30s")
    for command in ("user add root:secret", "auth enable", "--user=root:secret app add shop --password-env=PASSWORD"):
        done = subprocess.run([*batonctl, *command.split()], env={"PASSWORD": "shop"}, capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(f"batonctl {command} failed: {done.stderr}")
    return {"BATON_USER": "shop", "BATON_PASSWORD": "shop"}


@contextmanager
def start(
    command: Sequence[str | Path], endpoint: str, output: Path, variables: Mapping[str, str] = {}
) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a session that writes `stdout` and `stderr` in `output`, and kills its processes on exit."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("BATON", "ETCDCTL_", "PG"))}
    environment |= {
        "ETCDCTL_ENDPOINTS": endpoint,
        "ETCDCTL_COMMAND_TIMEOUT": "30s",
        "PATH": f"{BATOND.parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT / "sdk/python/src"),
        "no_proxy": "127.0.0.1",
        **variables,
    }
    with (output / "stdout").open("w") as stdout, (output / "stderr").open("w") as stderr:
        process = subprocess.Popen(
            command, cwd=output, env=environment, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, start_new_session=True
        )
    with process:
        try:
            yield process
        finally:
            # A shell with job control has a process group for each job.
            for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
                with suppress(ProcessLookupError):
                    if os.getsid(pid) == process.pid:
                        os.killpg(os.getpgid(pid), signal.SIGKILL)


def running(process: subprocess.Popen[bytes]) -> Iterator[None]:
    """Yields repeatedly until the process exits or times out."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        yield
        time.sleep(0.05)


def run_program(block: Block, command: Sequence[str | Path], endpoint: str, credentials: Mapping[str, str]) -> None:
    with TemporaryDirectory() as name, start(command, endpoint, Path(name), credentials) as process:
        stdout = Path(name, "stdout")
        for _ in running(process):
            first_lines = stdout.read_text().split("\n")[:-1][: block.argument.count(" / ") + 1]
            if block.mark == "starts with" and block.accepts("\n".join(first_lines)):
                return
        if process.returncode != 0 or not block.accepts(stdout.read_text()):
            status = "timed out" if process.returncode is None else f"exited with {process.returncode}"
            errors = Path(name, "stderr").read_text()
            raise Failure(f"{block} {status} and printed {stdout.read_text()!r}; expected {block.argument!r}\n{errors}")


def run_shell(blocks: Sequence[Block], endpoint: str) -> None:
    """Runs the blocks in one shell, in order."""
    with TemporaryDirectory() as name:
        outputs = {block: Path(name, f"line-{block.line}") for block in blocks}
        finished = Path(name, "finished")
        steps = "".join(f"exec >{output}\n{block.text}" for block, output in outputs.items())
        script = DEFAULT_ENDPOINT.sub(endpoint, f"{SHELL_PRELUDE}{steps}touch {finished}{SHELL_CLEANUP}")

        def problems() -> list[str]:
            if not finished.exists():
                return [f"{blocks[0].page}: the shell blocks did not finish"]
            return [
                f"{block} printed {output.read_text()!r}; expected {block.argument!r}"
                for block, output in outputs.items()
                if block.mark and not block.accepts(output.read_text())
            ]

        with start(["bash", "-c", script], endpoint, Path(name)) as shell:
            for _ in running(shell):
                if not problems():
                    break
            if found := problems():
                raise Failure("\n".join([*found, Path(name, "stderr").read_text()]))
            try:
                shell.communicate(timeout=TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                raise Failure(f"{blocks[0].page}: the background commands did not stop") from None
