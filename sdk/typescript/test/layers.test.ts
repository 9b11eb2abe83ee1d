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
    for (const [, name] of readFileSync(join(SOURCES, file), "utf8").matchAll(/from "\.\/(.*)\.js"/g))
      visit([...path, file], `${name ?? ""}.ts`);
    checked.add(file);
  };
  for (const file of readdirSync(SOURCES)) visit([], file);
});
