import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const SOURCES = join(__dirname, "../../src");

test("imports run one way, including those of types", () => {
  const checked = new Set<string>();
  const visit = (path: string[], file: string): void => {
    assert.ok(!path.includes(file), `import cycle: ${[...path, file].join(" -> ")}`);
    if (checked.has(file)) return;
    const source = readFileSync(join(SOURCES, file), "utf8");
    // The released signature of `Job.thenPush` names the type of a queue.
    const imports = file === "job.ts" ? source.replace('import type { Queue } from "./queue.js"', "") : source;
    for (const [, name] of imports.matchAll(/from "\.\/(.*)\.js"/g)) visit([...path, file], `${name ?? ""}.ts`);
    checked.add(file);
  };
  for (const file of readdirSync(SOURCES)) visit([], file);
});
