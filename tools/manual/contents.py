"""Checks the manual's length, and that the pages and sections that the source code names exist: contents.py [--words]"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from processes import ROOT

WORDS_MAX = 45_000
# Everything that is written by hand for users. Code, tables and hidden blocks count, as in `wc -w`.
PAGES = (
    "README.md",
    "docs/*.md",
    "docs/languages/*.md",
    "sdk/[gjpt]*/README.md",
    "sdk/go/*/README.md",
    "recipes/README.md",
    "recipes/testing/README.md",
    "client/README.md",
    "proto/README.md",
    "ctl/README.md",
    "server/README.md",
    "examples/README.md",
    "examples/*/README.md",
)
REFERENCE = r"\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?"


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def dangling_references() -> Iterator[str]:
    """Yields the mentions of a missing page or section in messages, comments and scripts. The site checks those in Markdown."""
    command = ("git", "grep", "-noIE", REFERENCE, "--", ":!*.md")
    for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines():
        page, _, anchor = line.rpartition(":")[2].partition("#")
        if not (ROOT / page).exists() or (anchor and anchor not in anchors(ROOT / page)):
            yield f"{line} does not exist"


def main() -> None:
    if sys.argv[1:] not in ([], ["--words"]):
        sys.exit(__doc__)
    words = {page: len(page.read_text().split()) for pattern in PAGES for page in sorted(ROOT.glob(pattern))}
    if sys.argv[1:]:
        for page, count in words.items():
            print(f"{count:6} {page.relative_to(ROOT)}")
    total = sum(words.values())
    print(f"{total} words")
    problems = list(dangling_references())
    if total > WORDS_MAX:
        problems.append(f"the manual has {total} words, but may have {WORDS_MAX}: delete something that it says twice")
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
