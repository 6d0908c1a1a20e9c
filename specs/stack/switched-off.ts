// `x-canary: false` means the same as no `x-canary`, so that a later file or a variable can turn a feature off.

import { ownValue } from "#base/own-value.ts";
import { FLAGS, isBlank, isNothing, type Value } from "#specs/stack/reader.ts";

/** The extensions whose value is a mapping of options. */
const WITH_OPTIONS = ["x-autoscale", "x-backup", "x-canary"];
/** Those with a single value. */
const WITH_TEXT = ["x-deadline", "x-on-unhealthy", "x-request-log", "x-silent-node-timeout"];

export const isFalse = (value: Value | undefined): boolean =>
  value?.node.kind === "text" &&
  value.node.problem === undefined &&
  ownValue(FLAGS, value.node.text.toLowerCase()) === false;

/** Undefined if the value turns one of these extensions off. */
export const unlessSwitchedOff = (value: Value | undefined): Value | undefined => {
  if (isNothing(value)) return value;
  const { node, path } = value;
  if (node.kind !== "text" || node.problem !== undefined) return value;
  const key = path.slice(path.lastIndexOf(".") + 1);
  if (key === "x-request-log" && node.text === "off") return value;
  // extensions/check.ts reports empty values.
  if (WITH_OPTIONS.includes(key)) return isFalse(value) || isBlank(value) ? undefined : value;
  return isFalse(value) && WITH_TEXT.includes(key) ? undefined : value;
};
