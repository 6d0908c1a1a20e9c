// Reads `x-tests` of a stack file: which connections the network should allow. `tsctl net test` checks them.

import { fieldError, TswarmError } from "#base/errors.ts";
import { type NamedFault, parseFault } from "#specs/network/fault.ts";
import { parseRouteUrl } from "#specs/network/route-url.ts";
import { parseTarget, TARGET_EXAMPLES, type Target } from "#specs/network/target.ts";
import { type EnvSources, envFileOf, projectVariables } from "#specs/stack/environment.ts";
import { loadStack, type StackText } from "#specs/stack/load.ts";
import { FAULT, TEST } from "#specs/stack/network-test-keys.ts";
import type { Node } from "#specs/stack/node.ts";
import { type StackOptions, throwIfFound } from "#specs/stack/parse.ts";
import { placeText } from "#specs/stack/place.ts";
import {
  addIssue,
  count,
  durationMs,
  fields,
  flag,
  isNothing,
  items,
  missing,
  noFindings,
  oneOf,
  text,
  textOrList,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";

/** `unreachable`: neither an answer nor a refusal, because packets are dropped or there is no way to the target. */
export type Expected = "reachable" | "refused" | "unreachable" | "denied";

export type NetworkTest = {
  /** A service (each of its tasks), a task, a node, or a network (all tasks on it). */
  readonly from: string;
  readonly to: Target;
  /** Set if `to` is the URL of a route. `from` may then be outside[:ADDRESS], but no network. */
  readonly url?: string;
  readonly expect: Expected;
  /** The server sees the address of the client. */
  readonly clientAddressKept: boolean;
  readonly encrypted: boolean;
  /** The name leads only to these addresses, or those of these services and tasks. Empty: not checked. */
  readonly resolvesTo: readonly string[];
  readonly maxRttMs: number | undefined;
  /** How many percent of the packets may be lost. */
  readonly maxLoss: number | undefined;
  /** The status of the answer to `GET /`, or to `url`. */
  readonly httpStatus: number | undefined;
  /** Packets of the full size arrive. */
  readonly fullSize: boolean;
  /** They are in force during this test only. */
  readonly faults: readonly NamedFault[];
  /** Such as "line 7". */
  readonly place: string;
};

/** Longer than a test takes. It only matters if tsctl is killed. */
const FAULT_DURATION = "1m";

const EXPECTED = { reachable: "reachable", refused: "refused", unreachable: "unreachable", denied: "denied" } as const;

/** The keys that say something about an established TCP connection. */
const ONLY_TCP = ["client_address", "http_status"] as const;
const ONLY_REACHABLE = [...ONLY_TCP, "encrypted", "max_rtt", "max_loss", "full_size"] as const;
const NOT_FOR_ROUTES = ["client_address", "encrypted", "resolves_to", "max_rtt", "max_loss", "full_size"] as const;
const URL_EXAMPLE = 'Write the URL of a route without a port, like "https://shop.example.com/api"';

const percentage = (value: Value | undefined): number | undefined => {
  if (isNothing(value)) return undefined;
  const [, number] = /^(\d{1,2}|100)%$/.exec(text(value)) ?? [];
  if (number === undefined) addIssue(value, `"${text(value)}" is not a percentage`, 'Write it like "1%"');
  return Number(number ?? 0);
};

const required = (test: Value, value: Value | undefined, key: string): string => {
  const given = text(value);
  if (given === "") addIssue(value ?? missing(test, key), "is missing", `Add \`${key}\``);
  return given;
};

/** `from` and `to` are the defaults for the fault's ends. */
const readFault = (at: Value, from: string, to: string): NamedFault[] => {
  const known = at.found.issues.size;
  const given = fields(at, FAULT);
  // A misspelled effect would also be reported as a missing one.
  if (at.found.issues.size > known) return [];
  const optional = (value: Value | undefined): string | undefined => (isNothing(value) ? undefined : text(value));
  try {
    const fault = parseFault({
      from: optional(given.from) ?? from,
      to: optional(given.to) ?? to,
      for: optional(given.for) ?? FAULT_DURATION,
      loss: optional(given.loss),
      delay: optional(given.delay),
      rate: optional(given.rate),
      partition: flag(given.partition),
      refuse: flag(given.refuse),
    });
    return [fault];
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    for (const { field, reason, remedy } of error.issues)
      addIssue(given[field as keyof typeof given] ?? at, reason, remedy);
    return [];
  }
};

const oneOrMore = (value: Value | undefined): readonly Value[] => {
  if (isNothing(value)) return [];
  return value.node.kind === "list" ? items(value) : [value];
};

const readTest = (at: Value): NetworkTest => {
  const given = fields(at, TEST);
  const from = required(at, given.from, "from");
  const written = required(at, given.to, "to");
  const url = parseRouteUrl(written);
  const to = parseTarget(url ? `${url.hostname}:${url.protocol === "https:" ? 443 : 80}` : written);
  if (to === undefined && written !== "")
    addIssue(given.to!, `"${written}" is no target`, written.includes("://") ? URL_EXAMPLE : TARGET_EXAMPLES);
  const expect = oneOf<Expected>(given.expect, EXPECTED, "reachable", { dropped: "unreachable" });
  if (url && (expect === "refused" || expect === "unreachable"))
    addIssue(given.expect!, "has no meaning for a route", "Use `denied`, or `http_status`");
  for (const key of url ? NOT_FOR_ROUTES : [])
    if (!isNothing(given[key])) addIssue(given[key], "has no meaning for a route", "Remove it, or test SERVICE:PORT");
  for (const key of ONLY_REACHABLE)
    if (!isNothing(given[key]) && expect !== "reachable")
      addIssue(given[key], `has no meaning with \`expect: ${expect}\``, "Remove one of them");
  for (const key of ONLY_TCP)
    if (!isNothing(given[key]) && to !== undefined && to.protocol !== "tcp")
      addIssue(given[key], "needs a TCP connection", "Add the port to `to`, as in `to: db:5432`");
  return {
    from,
    to: to ?? { host: written, port: 0, protocol: "icmp" },
    ...(url && { url: url.href }),
    expect,
    clientAddressKept: oneOf(given.client_address, { kept: true }, false),
    encrypted: flag(given.encrypted),
    resolvesTo: textOrList(given.resolves_to),
    maxRttMs: durationMs(given.max_rtt),
    maxLoss: percentage(given.max_loss),
    httpStatus: count(given.http_status, undefined),
    fullSize: flag(given.full_size),
    faults: oneOrMore(given.fault).flatMap((fault) => readFault(fault, from, to?.host ?? written)),
    place: placeText(at),
  };
};

const readTests = (file: Node, envFile?: string): readonly NetworkTest[] => {
  const found = noFindings(envFile);
  const root: Value = { path: "", file: "", line: 1, column: 1, node: file, found };
  const tests = items(valueAt(root, "x-tests")).map(readTest);
  throwIfFound(found);
  return tests;
};

/**
 * Returns the tests in a parsed file. Throws `invalid` with an issue for each problem, and if there are no tests.
 */
export const networkTestsIn = (file: Node, envFile?: string): readonly NetworkTest[] => {
  const tests = readTests(file, envFile);
  if (tests.length === 0)
    throw fieldError("invalid", "x-tests", "the file has no tests", "See docs/reference/network-tests.md");
  return tests;
};

/**
 * Returns warnings about the tests in a parsed file that is not tested now. They are no errors, because Docker ignores all keys
 * that begin with "x-", and other programs may use this one.
 */
export const networkTestWarnings = (file: Node): string[] => {
  try {
    readTests(file);
    return [];
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    return [`The tests of this stack can't be run: ${error.message}`];
  }
};

/** The tests in a parsed file, or none if they can't be run. */
export const usableNetworkTests = (file: Node): readonly NetworkTest[] =>
  networkTestWarnings(file).length === 0 ? readTests(file) : [];

/** Reads the tests in stack files, and the name of their stack if it has one. The variables of services need not be set. */
export const parseNetworkTests = (
  files: readonly StackText[],
  options: Required<Pick<StackOptions, "name" | "env" | "directory" | "readFile">> & EnvSources,
): { readonly stack: string; readonly tests: readonly NetworkTest[] } => {
  const { directory, readFile } = options;
  const found = noFindings(envFileOf(options));
  const env = projectVariables(options, found);
  const root = loadStack(files, { env, directory, readFile, found });
  const stack = options.name || env.COMPOSE_PROJECT_NAME || text(valueAt(root, "name"));
  throwIfFound(found);
  return { stack, tests: networkTestsIn(root.node, found.envFile) };
};
