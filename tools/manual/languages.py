"""Wraps code blocks in programs that use the SDKs of this checkout. Each language is compiled once for all pages.

A block can also be a whole program, as in the READMEs.
"""

import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from pages import Block
from processes import ROOT

Commands = dict[Block, list[str | Path]]

GO_PACKAGES = ["context", "errors", "fmt", "log", "time", "baton.example/baton"]
GO_MODULE = """module examples

go 1.27

require baton.example/baton v0.2.0

replace baton.example/baton => "{sdk}"
"""
GO_MAIN = """package main

import ("context"; "log"; "os"; "baton.example/baton")

var examples = map[string]func(context.Context, *baton.Client) error{}

func main() {
	client, err := baton.New(baton.Options{})
	if err == nil {
		err = examples[os.Args[1]](context.Background(), client)
		client.Close()
	}
	if err != nil {
		log.Fatal(err)
	}
}
"""
GO_EXAMPLE = """package main

import ({imports})

func init() {{
	examples["{number}"] = func(ctx context.Context, client *baton.Client) error {{
//line {block.page}:{first_line}
{block.text}
		return {result}
	}}
}}
"""
GO_PROGRAM = """{text}
func init() {{
	examples["{number}"] = func(context.Context, *baton.Client) error {{ main{number}(); return nil }}
}}
"""
JAVA_EXAMPLE = """import baton.*;
import java.time.Duration;
import java.util.*;

public class Example{number} {{
    public static void main(String[] args) throws Exception {{
        try (Client client = Client.create()) {{
{text}
        }}
    }}
}}
"""


def go(blocks: Sequence[Block], directory: Path) -> Commands:
    (directory / "go.mod").write_text(GO_MODULE.format(sdk=ROOT / "sdk/go"))
    (directory / "main.go").write_text(GO_MAIN)
    for number, block in enumerate(blocks):
        used = [name for name in GO_PACKAGES if re.search(rf"\b{name.split('/')[-1]}\.", f"context. baton. {block.text}")]
        source = GO_EXAMPLE.format(
            imports="; ".join(f'"{name}"' for name in used),
            number=number,
            block=block,
            first_line=block.line + 1,
            result="err" if re.search(r"^(\w+, )?err := ", block.text, re.MULTILINE) else "nil",
        )
        if block.text.startswith("package main"):
            source = GO_PROGRAM.format(text=block.text.replace("func main(", f"func main{number}("), number=number)
        (directory / f"example{number}.go").write_text(source)
    subprocess.run(["go", "build", "-o", "examples"], cwd=directory, check=True)
    return {block: [directory / "examples", str(number)] for number, block in enumerate(blocks)}


def java(blocks: Sequence[Block], directory: Path) -> Commands:
    for number, block in enumerate(blocks):
        source = JAVA_EXAMPLE.format(number=number, text=block.text)
        if block.text.startswith("import baton."):
            source = block.text.replace("class Example", f"class Example{number}")
        (directory / f"Example{number}.java").write_text(source)
    # The conformance driver's jar contains the SDK, and is rebuilt only after a change.
    subprocess.run([ROOT / "sdk/java/driver/run", "--build"], check=True)
    class_path = f"{ROOT / 'sdk/java/driver/target/conformance/driver.jar'}:{directory}"
    short_lived = "-XX:TieredStopAtLevel=1"
    subprocess.run(["javac", f"-J{short_lived}", "-cp", class_path, "-d", directory, *directory.glob("*.java")], check=True)
    return {block: ["java", short_lived, "-cp", class_path, f"Example{number}"] for number, block in enumerate(blocks)}


def javascript(blocks: Sequence[Block], directory: Path) -> Commands:
    sdk = ROOT / "sdk/typescript"
    built = sdk / "dist/index.js"
    if not built.exists() or any(file.stat().st_mtime > built.stat().st_mtime for file in (sdk / "src").rglob("*.ts")):
        subprocess.run(["npm", "run", "--silent", "prepare"], cwd=sdk, check=True)
    (directory / "node_modules").mkdir()
    (directory / "node_modules/baton-client").symlink_to(sdk)
    commands: Commands = {}
    for number, block in enumerate(blocks):
        file = directory / f"example{number}.mjs"
        prelude = 'import { Client, name } from "baton-client"; const client = new Client();'
        file.write_text(block.text if 'from "baton-client";' in block.text else f"{prelude}\n{block.text}await client.close();")
        commands[block] = ["node", file]
    return commands


def python(blocks: Sequence[Block], directory: Path) -> Commands:
    commands: Commands = {}
    for number, block in enumerate(blocks):
        file = directory / f"example{number}.py"
        file.write_text(f"import baton; client = baton.Client()\n{block.text}client.close()\n")
        commands[block] = [sys.executable, "-u", file]
    return commands


BUILDERS: dict[str, Callable[[Sequence[Block], Path], Commands]] = {"go": go, "java": java, "js": javascript, "python": python}
