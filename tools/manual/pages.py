"""Parses the code blocks of a Markdown page, and the comments that tell how to test them (see README.md)."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

BLOCK = re.compile(
    r"(?:^<!-- (?P<mark>prints|starts with|not run|file|slow|varies): (?P<argument>[^\n]*) -->\n\n?)?"
    r"^(?:```|<!-- (?=(?:ba)?sh\n))(?P<language>\w+)\n(?P<text>.*?)^(?:```|-->)$",
    re.MULTILINE | re.DOTALL,
)
TRACK = re.compile(r"<summary>(Python|Go|Rust)\b.*?</details>", re.DOTALL)


@dataclass(frozen=True)
class Block:
    page: Path
    line: int
    language: str
    text: str
    mark: str
    argument: str
    track: str

    def __str__(self) -> str:
        return f"{self.page}:{self.line} ({self.language})"

    def accepts(self, output: str) -> bool:
        """Whether `output` is what the page shows. Shell commands can run in the background, so their lines have no order."""
        patterns = [re.escape(line).replace(r"\*", ".*") for line in self.argument.split(" / ") if line]
        lines = [line for line in output.splitlines() if line]
        if len(lines) != len(patterns):
            return False
        if self.language == "sh":
            return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)
        return all(map(re.fullmatch, patterns, lines, strict=True))


def blocks(page: Path) -> Iterator[Block]:
    """Yields the blocks of a page, except those that are marked as not run."""
    text, end = page.read_text(), 0
    tracks = list(TRACK.finditer(text))
    mark = argument = ""
    for match in BLOCK.finditer(text):
        language = "js" if match["language"] == "ts" else match["language"]
        follows_a_program = not text[end : match.start()].strip() and mark not in ("file", "slow", "varies")
        if match["mark"] or language == "sh" or not follows_a_program:
            mark, argument = match["mark"] or "", match["argument"] or ""
        end = match.end()
        if mark != "not run":
            track = next((section[1] for section in tracks if section.start() < end < section.end()), "")
            yield Block(page, text.count("\n", 0, match.start("text")), language, match["text"], mark, argument, track)
        if language == "sh":
            mark = argument = ""
