// Other tools and people's own scripts use keys such as `x-backup` too. A value of another shape than ours is theirs.

import { ownValue } from "#base/own-value.ts";
import { FLAGS, isBlank, isNothing, type Value } from "#specs/stack/reader.ts";

const SHAPES: Readonly<Record<string, "mapping" | "text">> = {
  "x-autoscale": "mapping",
  "x-backup": "mapping",
  "x-canary": "mapping",
  "x-deadline": "text",
  "x-on-unhealthy": "text",
  "x-request-log": "text",
  "x-silent-node-timeout": "text",
};

/** Undefined for such a value. That causes a warning, unless the value is `false`, which means the same as none. */
export const unlessForeign = (value: Value | undefined): Value | undefined => {
  if (isNothing(value)) return value;
  const { node, path, found } = value;
  const shape = ownValue(SHAPES, path.slice(path.lastIndexOf(".") + 1));
  if (shape === undefined || (node.kind === "text" && node.problem !== undefined)) return value;
  const isOn = node.kind === "text" ? ownValue(FLAGS, node.text.toLowerCase()) : undefined;
  const isOwnWord = node.kind === "text" && node.text === "off" && path.endsWith(".x-request-log");
  if (isOwnWord || (node.kind === shape && isOn === undefined)) return value;
  const wanted = shape === "mapping" ? "a mapping of its options" : "one of its values";
  // Empty values have a warning of their own.
  if (isOn !== false && !isBlank(value)) found.warnings.add(`Ignoring ${path}: it only has an effect with ${wanted}`);
  return undefined;
};

/** The same for a key that is true or false. */
export const unlessForeignFlag = (value: Value | undefined): Value | undefined => {
  if (isNothing(value) || isBlank(value)) return value;
  const { node, path, found } = value;
  if (node.kind === "text" && Object.hasOwn(FLAGS, node.text.toLowerCase())) return value;
  found.warnings.add(`Ignoring ${path}: it only has an effect with true or false`);
  return undefined;
};
