// Translates the fields in errors about the specs of a stack to places in the stack file, such as
// "services[0].task.container.stopGraceMs" to "services.web.stop_grace_period, line 12".

import { type Issue, type TswarmError, validationError } from "#base/errors.ts";
import { GROUPS } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";
import type { Child, Node } from "#specs/stack/node.ts";
import { placeText } from "#specs/stack/place.ts";
import { type Value, valueAt } from "#specs/stack/reader.ts";
import { SHORT_KEYS } from "#specs/stack/service/service-keys.ts";
import type { StackService } from "#specs/stack/service/stack-service.ts";

/**
 * Maps prefixes of fields to the corresponding keys in the file. The longest matching prefix is used. The rest of the
 * field has the same name in the file, but in snake case.
 */
const SERVICE_KEYS: Readonly<Record<string, string>> = {
  "annotations.name": "",
  "task.container": "",
  network: "networks",
  ...Object.fromEntries(Object.entries(GROUPS).flatMap(([field, { stack }]) => (stack ? [[field, stack]] : []))),
  // If several keys set a field, use the first one.
  ...Object.fromEntries(SETTINGS.toReversed().flatMap(({ field, stack }) => (stack ? [[field, stack]] : []))),
};
const NETWORK_KEYS: Readonly<Record<string, string>> = {
  "annotations.name": "",
  "annotations.labels": "labels",
  options: "driver_opts",
  ipam: "ipam.config",
  ipv4: "enable_ipv4",
  ipv6: "enable_ipv6",
  policyDefault: "x-policy.default",
};

/** Converts "maxFailureRatio" to "max_failure_ratio", and "ipv4" of an attachment to "ipv4_address". */
const toKey = (field: string): string =>
  field
    .replace(/\b(ipv[46]|mac)\b/, "$1_address")
    .replace(/^scheme$/, "protocol")
    .replace(/Ms\b/, "")
    .replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

/** Fields whose keys are chosen by the user, and must not be converted. */
const USER_KEYS = /(env|labels|options|sysctls)$/;

const translate = (field: string, prefixes: Readonly<Record<string, string>>): string => {
  const start = Object.keys(prefixes)
    .filter((known) => field === known || field.startsWith(`${known}.`) || field.startsWith(`${known}[`))
    .reduce((longest, known) => (known.length > longest.length ? known : longest), "");
  const rest = field.slice(start.length);
  const path = `${prefixes[start] ?? ""}${USER_KEYS.test(start) ? rest : toKey(rest)}`;
  return path.replace(/^\./, "");
};

const childOf = (node: Node, key: string | undefined, index: string | undefined): Child | undefined => {
  if (node.kind === "mapping") return node.entries.get(key ?? "");
  return node.kind === "list" ? node.items[Number(index)] : undefined;
};

/**
 * The value at `path` below `value`. If it does not exist, the result has the line of the deepest existing value on the
 * path.
 */
const below = (value: Value, path: string): Value => {
  let { file, line, column, node } = value;
  for (const [, key, index] of path.matchAll(/([^.[\]]+)|\[(\d+)\]/g)) {
    const next = childOf(node, key, index);
    if (next === undefined) break;
    ({ file, line, column, node } = next);
  }
  const joint = path === "" || path.startsWith("[") ? "" : ".";
  return { ...value, path: `${value.path}${joint}${path}`, file, line, column, node };
};

const inService = ({ at, lists }: StackService, field: string): Value => {
  const [, list = "", index, rest = ""] = /^([^[]*)\[(\d+)\]\.?(.*)$/.exec(field) ?? [];
  // A service gets these from the volumes that it mounts.
  if (list === "backups") return below(at, "volumes");
  const items = lists.get(list);
  if (items === undefined) {
    const path = translate(field, SERVICE_KEYS);
    return valueAt(at, SHORT_KEYS[path] ?? "") ?? below(at, path);
  }
  // The default network may be missing in the file.
  const item = items[Number(index)]?.at;
  if (item === undefined) return at;
  // An item in the short syntax is a single string without parts.
  return item.node.kind === "text" ? item : below(item, toKey(rest));
};

/** The places in the file from which the specs of a stack were read, in the order of the specs. */
export type Places = {
  readonly services: readonly StackService[];
  readonly networks: readonly Value[];
  readonly files: readonly Value[];
};

const locate = (issue: Issue, places: Places): Issue => {
  const [, kind, index, field = ""] = /^(services|networks|files)\[(\d+)\]\.?(.*)$/s.exec(issue.field) ?? [];
  const service = kind === "services" ? places.services[Number(index)] : undefined;
  const network = kind === "networks" ? places.networks[Number(index)] : undefined;
  const file = kind === "files" ? places.files[Number(index)] : undefined;
  const at = file ?? (service ? inService(service, field) : network && below(network, translate(field, NETWORK_KEYS)));
  return at === undefined ? issue : { ...issue, field: `${at.path}, ${placeText(at)}` };
};

/** Replaces fields of specs in an error with paths and lines of the file. Returns other errors unchanged. */
export const locateInFile = (error: TswarmError, places: Places): TswarmError => {
  const issues = error.issues.map((issue) => locate(issue, places));
  if (issues.every((issue, i) => issue === error.issues[i])) return error;
  // One value in the file may set several fields. Report only its first problem.
  const first = new Map<string, Issue>();
  for (const issue of issues) if (!first.has(issue.field)) first.set(issue.field, issue);
  return validationError(error.code, "The stack file", [...first.values()]);
};
