// Reports which stack files tswarm accepts, and why it refuses others: `node test-cluster/e2e/clients/compare/survey-stacks.ts FILE…`.
// Variables without a default have a plausible value, and missing files have some content, so that only the stack
// files themselves matter.
import { existsSync, readFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

/** $NAME, ${NAME} and ${NAME:?message}. */
const WITHOUT_DEFAULT = /\$(?:\{(\w+)(?::?\?[^}]*)?\}|(\w+))/g;

/** A plausible value for a variable with this name. */
const exampleValue = (name: string): string => {
  if (/PATH|DIR|LOCATION|PWD|HOME/.test(name)) return "/srv";
  if (/RESTART/.test(name)) return "always";
  if (/SUBNET/.test(name)) return "10.77.0.0/24";
  if (/INTERVAL|TIMEOUT|PERIOD$/.test(name)) return "30s";
  if (/DRIVER/.test(name)) return "default";
  return /READ_?ONLY/.test(name) ? "true" : "1";
};

/** Missing files contain the services that the stack file extends. */
const readerFor =
  (content: string) =>
  (path: string): Buffer => {
    if (existsSync(path)) return readFileSync(path);
    if (!/\.ya?ml$/.test(path)) return Buffer.from("A=b");
    const services = [...content.matchAll(/^\s+service: *["']?([\w.-]+)/gm)].map(([, name]) => `${name}: {image: i}`);
    return Buffer.from(`services: {${[...new Set(services)].join()}}`);
  };

/** The reasons why the file is refused. Empty if it is accepted. */
const refusals = (path: string): string[] => {
  const content = readFileSync(path, "utf8");
  const names = ["HOME", ...content.matchAll(WITHOUT_DEFAULT)].map((match) => match[1] ?? match[2]!);
  try {
    const env = Object.fromEntries(["HOME", ...names].map((name) => [name, exampleValue(name)]));
    parseStack(content, { name: "survey", env, directory: dirname(resolve(path)), readFile: readerFor(content) });
    return [];
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    return error.issues.map(({ field, reason }) => `${field}: ${reason}`);
  }
};

const results = process.argv.slice(2).map((path) => ({ path, issues: refusals(path) }));
for (const { path, issues } of results) {
  const more = issues.length > 1 ? ` (and ${issues.length - 1} more)` : "";
  console.log(`${issues.length === 0 ? "accepted" : "refused "}  ${basename(path)}  ${issues[0] ?? ""}${more}`);
}
const accepted = results.filter(({ issues }) => issues.length === 0).length;
console.log(`${accepted} of ${results.length} accepted`);
