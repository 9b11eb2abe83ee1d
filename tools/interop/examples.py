"""Runs the programs in the manual's pages against a member: examples.py MEMBER PAGE... If MEMBER is a directory, only writes there
the files that the pages have for other programs.

Each block of Go, Python or JavaScript is a program, and has to end well. What it prints stands before it, in a comment that
readers don't see: `<!-- prints: TEXT -->`, where `*` is any text and ` / ` a new line. It holds for all programs up to the
next such comment. A block below `<!-- file: NAME -->` is a file that the other programs use, from whatever page. Go may be the body
of `main`, with a `ctx`, and say in `err` whether it went well. `<!-- meanwhile: COMMAND -->` is run in a shell, with $MEMBER, once
the next programs have printed a line. They run for ever, and are ended when they have printed everything. Below
`<!-- instead of 300: 1 -->` they have a 1 wherever the page has a 300, and don't take five minutes.

The commands of a page (`commands.py`) run before its programs, with the `batonctl` on the path.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from threading import Timer

import commands
from commands import matches

HERE = Path(__file__).parent
LIMIT_SECONDS = 300
# The suffix of a program, and how it is run.
LANGUAGES = {
    "go": ("go", ["go", "run"]),
    "python": ("py", [sys.executable]),
    "js": ("mjs", ["node"]),
}
GO_PACKAGES = ["bytes", "context", "encoding/json", "errors", "fmt", "io", "log", "net/http", "strconv", "strings", "time"]
GO_PROGRAM = """package main

import ({imports})

func main() {{
	ctx := context.Background()
	_ = ctx
	{text}
	{end}
}}
"""
GO_END = "if err != nil { log.Fatal(err) }"
BLOCK = re.compile(
    r"<!-- (file|prints|meanwhile|instead of [^:]+): (.*?) -->|^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL
)


def blocks(page):
    """The language, text, file name, expected output and command of each block."""
    file = prints = meanwhile = None
    instead = []
    for kind, value, language, text in BLOCK.findall(page.read_text()):
        if kind == "file":
            file = value
        elif kind == "prints":
            prints, meanwhile, instead = value, None, []
        elif kind == "meanwhile":
            meanwhile = value
        elif kind:
            instead.append((kind.removeprefix("instead of "), value))
        elif language in LANGUAGES:
            for written, run in instead:
                text = text.replace(written, run)
            yield language, text, file, prints, meanwhile
            file = None


def program_of(text):
    """The Go program that the text is, or is a part of."""
    if text.startswith("package "):
        return text
    end = GO_END if re.search(r"^(\w+, )?err :?= ", text, re.MULTILINE) else ""
    used = [name for name in GO_PACKAGES if re.search(rf"\b{name.split('/')[-1]}\.", f"context. {text} {end}")]
    return GO_PROGRAM.format(imports="; ".join(f'"{name}"' for name in used), text=text, end=end)


def run(directory, language, text, prints, meanwhile):
    """Runs a program, and says what is wrong with it."""
    suffix, command = LANGUAGES[language]
    program = directory / f"example.{suffix}"
    programs = [program]
    if language == "go":
        text = program_of(text)
        # Whatever is no program is only looked at.
        is_program = text.startswith("package main")
        command, programs = (command, directory.glob("*.go")) if is_program else (["go", "vet"], programs)
    program.write_text(text)
    with tempfile.TemporaryFile("w+") as errors:
        started = subprocess.Popen(
            [*command, *programs], cwd=directory, stdout=subprocess.PIPE, stderr=errors, text=True, start_new_session=True
        )
        end = Timer(LIMIT_SECONDS, os.killpg, [started.pid, signal.SIGKILL])
        end.start()
        output = ""
        for line in started.stdout:
            if meanwhile and not output:
                subprocess.run(["bash", "-c", meanwhile], check=True, stdout=subprocess.DEVNULL)
            output += line
            if meanwhile and matches(prints, output):
                os.killpg(started.pid, signal.SIGKILL)
        status = started.wait()
        end.cancel()
        errors.seek(0)
        if not matches(prints, output) or status and not meanwhile:
            return f"printed {output!r}, not {prints!r}; {errors.read()}"
        return None


def files(pages, directory):
    for page in pages:
        for _, text, file, *_ in blocks(page):
            if file:
                (directory / file).write_text(text)


def run_page(page, member, directory):
    """Gives what is wrong with each block that can be run here, or nothing."""
    for wrong in commands.run_page(page, member):
        yield "sh", wrong
    for language, text, file, *expected in blocks(page):
        if not file and shutil.which(LANGUAGES[language][1][0]):
            yield language, run(directory, language, text.replace("127.0.0.1:2379", member), *expected)


def main():
    member, *names = sys.argv[1:]
    pages = [Path(name) for name in names]
    if Path(member).is_dir():
        files(pages, Path(member))
        return
    os.environ.update(MEMBER=member, PYTHONUNBUFFERED="1")
    count = failed = 0
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for module in "go.mod", "go.sum":
            shutil.copy(HERE / "go" / module, directory)
        files(pages, directory)
        for file in directory.glob("*.*"):
            file.write_text(file.read_text().replace("127.0.0.1:2379", member))
        for page in pages:
            for language, wrong in run_page(page, member, directory):
                count += 1
                failed += wrong is not None
                if wrong:
                    print(f"{page.name}, {language}: {wrong}", file=sys.stderr)
    print(f"{count} programs of the manual, {failed} failed")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
