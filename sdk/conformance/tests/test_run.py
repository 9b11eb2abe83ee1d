"""The whole runner, on a real cluster, with a driver that is known to be unsafe."""

import os
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from runner.scenarios import ALL_CASES

RUN = Path(__file__).resolve().parents[1] / "run"


def members(marker: str) -> list[Path]:
    """Returns the member processes that have inherited `marker` in their environment."""
    found = []
    for command_line in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if b"--name=m" in command_line.read_bytes() and marker.encode() in command_line.with_name("environ").read_bytes():
                found.append(command_line)
        except OSError:
            continue  # The process has exited, or belongs to another user.
    return found


class Run(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = self.enterContext(tempfile.TemporaryDirectory())

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        env = {**os.environ, "CONFORMANCE_TEST": self.directory}
        command = [str(RUN), "--drivers=unsafe", f"--logs={self.directory}", *arguments]
        run = self.enterContext(subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
        self.addCleanup(run.kill)
        return run

    def wait_for_members(self, count: int) -> None:
        deadline = time.monotonic() + 60
        while len(members(self.directory)) != count:
            self.assertLess(time.monotonic(), deadline, f"expected {count} running members")
            time.sleep(0.05)

    def test_every_scenario_has_a_case(self) -> None:
        self.assertEqual({case.scenario for case in ALL_CASES}, set(range(1, 46)))

    def test_a_connection_bound_hold_fails_with_an_overlap(self) -> None:
        run = self.start("--quick", "--scenarios=06-proxy-drops-member-side")
        output, _ = run.communicate()
        self.assertRegex(output, r"overlap: unsafe-1 \(token \d+\) was still told that it was safe .* after the rival")
        self.assertEqual((run.returncode, output.splitlines()[-1]), (1, "0 passed, 1 failed"))
        (log,) = Path(self.directory).glob("*/cluster/members.log")
        self.assertIn(f"Member logs: {log}", output)
        self.assertEqual(log.read_text().count("ready to serve client requests"), 3)

    def test_no_member_outlives_the_runner(self) -> None:
        for how in (signal.SIGTERM, signal.SIGKILL):
            with self.subTest(how.name):
                run = self.start("--scenarios=10")
                self.wait_for_members(3)
                run.send_signal(how)
                self.assertNotEqual(run.wait(), 0)
                self.wait_for_members(0)

    def test_an_unknown_scenario_is_a_usage_error(self) -> None:
        run = self.start("--scenarios=99")
        self.assertIn("unknown scenario '99'", run.communicate()[0])
        self.assertEqual(run.returncode, 2)
