import asyncio
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from runner.waiting import Failure

from .journal import Journal


class JournalTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.journal = Journal(Path(self.enterContext(tempfile.TemporaryDirectory())) / "log")
        self.enterContext(mock.patch("runner.waiting.PATIENCE", 0.05))

    def append(self, *lines: str) -> None:
        with self.journal.path.open("a") as file:
            file.writelines(f"work {line}\n" for line in lines)

    async def progress(self, *lines: str) -> str:
        """Waits for an export on replica a, while the lines arrive."""
        asyncio.get_running_loop().call_soon(self.append, *lines)
        return await self.journal.progress("export", ["a"])

    async def test_new_work_is_progress(self) -> None:
        with mock.patch("runner.waiting.PATIENCE", 60):
            self.assertEqual(await self.progress("begin export a 1", "begin cleanup b 2", "commit export a 1"), "a")

    def test_an_overlap_fails(self) -> None:
        self.append("begin export a 1", "begin export b 2", "end export a 1", "end export b 2")
        self.assertRaisesRegex(Failure, "overlap: export on b .* during export on a", self.journal.running)

    def test_a_lower_token_fails(self) -> None:
        self.append("begin export a 2", "end export a 2", "begin export b 1")
        self.assertRaisesRegex(Failure, "began after token 2", self.journal.running)

    async def test_old_aborted_and_foreign_work_is_a_stall(self) -> None:
        self.append("begin export a 1")
        with self.assertRaisesRegex(Failure, "export to resume on a"):
            await self.progress(
                *("commit export a 1", "end export a 1"),
                *("begin export a 2", "end export a 2"),
                *("begin export b 3", "commit export b 3"),
                *("begin cleanup a 4", "commit cleanup a 4"),
            )
