"""The options and set-up that the scenarios and the workload share."""

import argparse
import asyncio
import dataclasses
import os
import signal
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .cluster import Binaries
from .languages import LANGUAGES, SDK, UNSAFE, Language
from .system import execute


def _languages(text: str) -> list[Language]:
    known = {language.name: language for language in (*LANGUAGES, UNSAFE)}
    try:
        return [known[name] for name in dict.fromkeys(text.split(","))]
    except KeyError as unknown:
        raise argparse.ArgumentTypeError(f"unknown driver {unknown}: choose from {', '.join(known)}") from None


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def new_parser(program: str, description: str) -> argparse.ArgumentParser:
    """Returns a parser with the shared options."""
    parser = argparse.ArgumentParser(prog=program, description=description)
    add = parser.add_argument
    names = ",".join(language.name for language in LANGUAGES)
    add("--drivers", type=_languages, default=LANGUAGES, metavar="LIST", help=f"drivers to test (default: {names})")
    add("--sdk", type=Path, metavar="DIR", help="take the SDKs and their drivers from this copy of sdk/")
    add("--secure", action="store_true", help="use mutual TLS and a user with minimal permissions")
    add("--no-build", action="store_true", help="use the drivers as they were last built")
    add("--keep-logs", action="store_true", help="keep the logs even if everything passes")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or SDK.parent / "target")
    add("--logs", type=Path, default=target / "test-logs", metavar="DIR", help="directory for the logs (default: target/test-logs)")
    batond = os.environ.get("BATON_BATOND") or target / "debug/batond"
    add(
        "--batond",
        type=Path,
        default=batond,
        metavar="FILE",
        help="server, with batonctl beside it (default: $BATON_BATOND or the debug build)",
    )
    return parser


def parse(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Parses the command line, and applies `--sdk` to the drivers."""
    options = parser.parse_args()
    options.drivers = [_relocate(language, options.sdk) for language in options.drivers]
    return options


def _relocate(language: Language, sdk: Path | None) -> Language:
    """The Rust library is not an SDK, and stays the current one."""
    if not sdk or language.grpc:
        return language
    return dataclasses.replace(language, program=sdk.absolute() / language.program.relative_to(SDK))


def find_binaries(parser: argparse.ArgumentParser, batond: Path) -> Binaries:
    binaries = Binaries(batond.absolute(), batond.absolute().with_name("batonctl"))
    for binary in (binaries.batond, binaries.batonctl):
        if not binary.is_file():
            parser.error(f"{binary} does not exist: run `cargo build --workspace`, or pass --batond")
    return binaries


def create_log_directory(parser: argparse.ArgumentParser, parent: Path, prefix: str) -> Path:
    try:
        parent.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(prefix=prefix, dir=parent.absolute()))
    except OSError as error:
        parser.error(f"cannot create a log directory: {error}; pass --logs")


def cancel_on_signals() -> None:
    """Makes a signal cancel the calling task, which then cleans up."""
    task = asyncio.current_task()
    assert task
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)


async def build_drivers(languages: Sequence[Language], logs: Path) -> None:
    programs = {language.program: language.name for language in reversed(languages)}
    print(f"building {len(programs)} drivers", flush=True)
    await asyncio.gather(*(execute([path, "--build"], logs / f"build-{name}.log", {}) for path, name in programs.items()))
