// Placement constraints such as "node.labels.rack==a" and "node.role!=manager". As in Swarm, comparisons and keys are
// case-insensitive, except for the names of labels. A label that a node does not have counts as an empty string.

import { succeeds } from "#base/attempt.ts";
import { BoundedMap } from "#base/bounded-map.ts";
import { ownValue } from "#base/own-value.ts";
import { canonicalAddress, contains } from "#net/model/cidr.ts";
import type { Node, Placement, Platform } from "#proto/gen/types.ts";
import { nodeRole } from "#proto/model/node.ts";
import { imageArchitecture, renderPlatform } from "#proto/model/platforms.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "./issues.ts";

export type Constraint = { readonly key: string; readonly equal: boolean; readonly value: string };

/** Splits a text at its first operator, without an expression that takes quadratic time for many spaces. */
const split = (text: string): { key: string; operator: string; value: string } | undefined => {
  const at = text.search(/[=!]=/);
  if (at < 0) return undefined;
  return { key: text.slice(0, at).trim(), operator: text.slice(at, at + 2), value: text.slice(at + 2).trim() };
};

/** Returns undefined if the text is not a constraint. */
export const parseConstraint = (text: string): Constraint | undefined => {
  const { key: written = "", operator, value = "" } = split(text) ?? {};
  const key = /^[A-Za-z0-9._/-]+$/.test(written) ? keyOf(written) : undefined;
  // The value has one line.
  if (key === undefined || !/^.+$/.test(value)) return undefined;
  const constraint = { key, equal: operator === "==", value: value.toLowerCase() };
  if (key === "node.platform.arch") return { ...constraint, value: imageArchitecture(constraint.value) };
  return key !== "node.ip" || isAddress(constraint.value) ? constraint : undefined;
};

/** Whether an address is equal to another one or inside a prefix. Throws RangeError if the text is neither. */
const matchesAddress = (text: string, address: string): boolean =>
  text.includes("/") ? contains(text, address) : canonicalAddress(text) === address;

const isAddress = (text: string): boolean => succeeds(() => matchesAddress(text, text.split("/")[0]!));

/** The form in which constraints are stored and compared, without whitespace around the operator. */
export const plainConstraint = (text: string): string => {
  const parts = split(text);
  return parts === undefined ? text.trim() : `${parts.key}${parts.operator}${parts.value}`;
};

const FIXED_KEYS = new Set(
  ["id", "hostname", "ip", "role", "site", "platform.os", "platform.arch"].map((name) => `node.${name}`),
);
const LABEL_PREFIXES = ["node.labels.", "engine.labels."];

/** Normalises a key, such as "Node.Labels.Rack" to "node.labels.Rack". Returns undefined for unknown keys. */
const keyOf = (written: string): string | undefined => {
  const lower = written.toLowerCase();
  if (FIXED_KEYS.has(lower)) return lower;
  const prefix = LABEL_PREFIXES.find((known) => lower.startsWith(known) && lower.length > known.length);
  return prefix && prefix + written.slice(prefix.length);
};

export const checkConstraints = (issues: Issues, at: string, constraints: readonly string[]): void => {
  for (const [i, text] of constraints.entries())
    issues.check(
      parseConstraint(text) !== undefined,
      `${at}[${i}]`,
      isNot(text, "a constraint"),
      "Write KEY==VALUE or KEY!=VALUE, where KEY is node.id, node.hostname, node.ip, node.role, node.site, node.platform.os, " +
        "node.platform.arch, node.labels.X or engine.labels.X",
    );
};

export const checkSpread = (issues: Issues, at: string, keys: readonly string[]): void => {
  for (const [i, text] of keys.entries())
    issues.check(
      keyOf(text) === text,
      `${at}[${i}]`,
      `tasks can't be spread over ${JSON.stringify(text)}`,
      "Use a label such as node.labels.dc or engine.labels.dc",
    );
};

/** The node's value for the key of a constraint or spread preference. Empty if it has none. */
export const nodeValue = (node: Node, key: string): string => {
  switch (key) {
    case "node.id":
      return node.id;
    case "node.hostname":
      return node.description?.hostname ?? "";
    case "node.ip":
      return node.status?.addr ?? "";
    case "node.site":
      return node.spec?.site ?? "";
    case "node.role":
      return nodeRole(node);
    case "node.platform.os":
      return node.description?.os ?? "";
    case "node.platform.arch":
      return node.description?.arch ?? "";
    default:
      if (key.startsWith("node.labels."))
        return ownValue(node.spec?.annotations?.labels, key.slice("node.labels.".length)) ?? "";
      if (key.startsWith("engine.labels."))
        return ownValue(node.description?.engineLabels, key.slice("engine.labels.".length)) ?? "";
      return "";
  }
};

/** The same few constraints are matched against all nodes, and parsing takes longer than matching. */
const parsed = new BoundedMap<string, Constraint | undefined>(256);

const parseOnce = (text: string): Constraint | undefined => {
  if (!parsed.has(text)) parsed.set(text, parseConstraint(text));
  return parsed.get(text);
};

/** Invalid constraints match no node, so that no task runs where the user may not want it. */
export const matchesConstraints = (node: Node, constraints: readonly string[]): boolean =>
  constraints.every((text) => {
    const constraint = parseOnce(text);
    if (constraint === undefined) return false;
    const { key, value, equal } = constraint;
    const found = nodeValue(node, key).toLowerCase();
    const matches = key === "node.ip" && found !== "" ? matchesAddress(value, found) : found === value;
    return matches === equal;
  });

/** Whether the node has one of the platforms. An empty list allows all. */
export const matchesPlatforms = ({ description }: Node, platforms: readonly Platform[]): boolean =>
  platforms.length === 0 ||
  platforms.some(
    ({ os, architecture }) =>
      (os === "" || os === description?.os) &&
      (architecture === "" || imageArchitecture(architecture) === description?.arch),
  );

/** Such as "linux/amd64 or linux/arm64". */
export const platformsText = (platforms: readonly Platform[]): string => platforms.map(renderPlatform).join(" or ");

/** Whether the node satisfies the constraints and has one of the platforms. */
export const matchesPlacement = (node: Node, placement: Placement | undefined): boolean =>
  placement === undefined ||
  (matchesConstraints(node, placement.constraints) && matchesPlatforms(node, placement.platforms));
