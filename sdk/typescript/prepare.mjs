// Compiles the package. npm runs this for `npm pack` and for an install from a path, where it does not install the compiler itself.

import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import process from "node:process";

const compiler = "node_modules/@typescript/native/bin/tsc";
const run = (...args) => execFileSync(process.execPath, args, { stdio: ["ignore", process.stderr, process.stderr] });

if (!existsSync(compiler)) {
  run(
    process.env.npm_execpath,
    "ci",
    "--prefix=.",
    "--global=false",
    "--include=dev",
    "--ignore-scripts",
    "--no-audit",
    "--no-fund",
  );
}
run(compiler);

// The main build is CommonJS, because Jest cannot `require` an ES module without an experimental
// flag of Node.js.
//
// Node.js loads the CommonJS build for both `import` and `require`, so that a process has one copy. Bundlers choose this build for both,
// through the export condition "module", because an ESM bundle cannot `require` the built-in modules.
run(compiler, "-p", "tsconfig.esm.json");
writeFileSync("dist/esm/package.json", '{ "type": "module" }\n');
