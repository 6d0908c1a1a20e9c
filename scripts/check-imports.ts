// Checks the rules of scripts/imports/rules.ts, that no files import each other, and the picture of the folders.
import { globSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { errorsInPicture } from "./imports/picture.ts";
import { isTest, sourceOf } from "./imports/sources.ts";
import { violationsOf } from "./imports/violations.ts";

const PAGE = "docs/architecture.md";

const root = resolve(import.meta.dirname, "..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");

const sources = globSync("**/*.{ts,tsx}", { cwd: root, exclude: ["node_modules", "dist", "build"] })
  .filter((path) => !isTest(path))
  .map((path) => sourceOf(path, read(path)));

const violations = [
  ...violationsOf(sources),
  ...errorsInPicture(read(PAGE), sources).map((error) => `${PAGE}: ${error}`),
];
for (const violation of violations) console.error(violation);
if (violations.length > 0) process.exit(1);
console.log(`import rules: ${sources.length} files, no violations`);
