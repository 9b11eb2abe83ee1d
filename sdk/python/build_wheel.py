#!/usr/bin/env python3
"""Builds a platform wheel that installs Baton's programs beside the SDK."""

import argparse
import base64
import hashlib
import re
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path

PROGRAMS = ("batond", "batonctl")
OPTIONAL_PROGRAM = "baton-chaos"
NOTICES = "LICENSE-THIRD-PARTY"


def add(wheel: zipfile.ZipFile, name: str, content: bytes, mode: int = 0o644) -> str:
    """Stores a file and returns its line for RECORD."""
    info = zipfile.ZipInfo(name)
    info.external_attr = (0o100000 | mode) << 16
    wheel.writestr(info, content, wheel.compression)
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def repack(pure: Path, binaries: Path, platform: str, output: Path, compression: int) -> Path:
    stem = "-".join(pure.name.split("-")[:2])
    tag = f"py3-none-{platform}"
    record_name = f"{stem}.dist-info/RECORD"
    target = output / f"{stem}-{tag}.whl"
    with zipfile.ZipFile(pure) as source, zipfile.ZipFile(target, "w", compression) as wheel:
        record = [
            add(wheel, f"{stem}.data/scripts/{program}", (binaries / program).read_bytes(), 0o755)
            for program in (*PROGRAMS, OPTIONAL_PROGRAM)
            if (binaries / program).is_file()
        ]
        if (binaries / NOTICES).is_file():
            record.append(add(wheel, f"{stem}.dist-info/licenses/{NOTICES}", (binaries / NOTICES).read_bytes()))
        for name in source.namelist():
            content = source.read(name)
            if name == f"{stem}.dist-info/WHEEL":
                content = content.replace(b"py3-none-any", tag.encode()).replace(b"Purelib: true", b"Purelib: false")
            if name != record_name:
                record.append(add(wheel, name, content))
        add(wheel, record_name, "".join([*record, f"{record_name},,\n"]).encode())
    return target


def main() -> None:
    project = Path(__file__).resolve().parent
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="directory that contains batond, batonctl and baton-chaos")
    parser.add_argument("--output", type=Path, default=project / "dist", help="directory for the wheel (default: dist)")
    parser.add_argument(
        "--platform",
        default=re.sub(r"[-.]", "_", sysconfig.get_platform()),
        help="platform tag of the binaries (default: %(default)s)",
    )
    parser.add_argument("--no-compress", action="store_true", help="build a larger wheel faster")
    arguments = parser.parse_args()
    for program in PROGRAMS:
        if not (arguments.binaries / program).is_file():
            parser.error(f"{arguments.binaries} does not contain {program}: build it with `packaging/build`")
    if not (arguments.binaries / OPTIONAL_PROGRAM).is_file():
        sys.stderr.write(f"warning: the wheel lacks {OPTIONAL_PROGRAM}, which is not in {arguments.binaries}\n")
    if not re.fullmatch(r"\w+", arguments.platform):
        parser.error(f"invalid platform {arguments.platform!r}: expected a wheel tag such as linux_x86_64")
    arguments.output.mkdir(parents=True, exist_ok=True)
    compression = zipfile.ZIP_STORED if arguments.no_compress else zipfile.ZIP_DEFLATED
    with tempfile.TemporaryDirectory() as scratch:
        subprocess.run([sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", scratch, project], check=True)
        [pure] = Path(scratch).glob("*.whl")
        print(repack(pure, arguments.binaries, arguments.platform, arguments.output, compression))


if __name__ == "__main__":
    main()
