// Devices of a node in a container, in the format of `docker run --device`: "/dev/sda:/dev/disk:r".

import type { Problem } from "#base/errors.ts";
import type { Device } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

export const ALL_PERMISSIONS = "rwm";

/**
 * A device that a vendor describes in the Container Device Interface, such as "nvidia.com/gpu=all". Its name is the source
 * and the target.
 */
export const isCdiName = (text: string): boolean => /^[a-zA-Z][\w.-]*\/[a-zA-Z][\w-]*=[a-zA-Z0-9][\w.:-]*$/.test(text);

const isPermissions = (text: string): boolean => /^[rwm]{1,3}$/.test(text) && new Set(text).size === text.length;

/**
 * Parses "SOURCE[:TARGET][:PERMISSIONS]". The target is the path in the container, by default that on the node. Returns
 * undefined if the text is malformed.
 */
export const parseDevice = (written: string): Device | undefined => {
  if (isCdiName(written)) return { source: written, target: written, permissions: ALL_PERMISSIONS };
  const [source = "", ...rest] = written.split(":");
  const target = rest[0]?.startsWith("/") ? rest.shift()! : source;
  const [permissions = ALL_PERMISSIONS, ...more] = rest;
  if (!source.startsWith("/") || !isPermissions(permissions) || more.length > 0) return undefined;
  return { source, target, permissions };
};

export const renderDevice = ({ source, target, permissions }: Device): string =>
  [source, ...(target === source ? [] : [target]), ...(permissions === ALL_PERMISSIONS ? [] : [permissions])].join(":");

export const deviceProblem = (written: string): Problem => ({
  reason: `"${written}" is not a device`,
  remedy:
    'Write a path on the node, such as "/dev/ttyUSB0", "/dev/ttyUSB0:/dev/modem" or "/dev/sda:r", or a CDI device',
});

const RULE = /^(?<type>[abc]) (?<major>\d+|\*):(?<minor>\d+|\*) (?<permissions>[rwm]{1,3})$/;

export type DeviceRule = {
  readonly type: "a" | "b" | "c";
  /** Undefined: all. */
  readonly major: number | undefined;
  readonly minor: number | undefined;
  readonly permissions: string;
};

/** Parses a rule of the kernel's device control groups, such as "c 189:* rwm". Returns undefined if it is malformed. */
export const parseDeviceRule = (written: string): DeviceRule | undefined => {
  const { type, major, minor, permissions } = RULE.exec(written)?.groups ?? {};
  if (type === undefined || !isPermissions(permissions!)) return undefined;
  const number = (text: string | undefined): number | undefined => (text === "*" ? undefined : Number(text));
  return { type: type as DeviceRule["type"], major: number(major), minor: number(minor), permissions: permissions! };
};

export const checkDeviceRules = (issues: Issues, at: string, rules: readonly string[]): void => {
  for (const [i, rule] of rules.entries())
    issues.check(
      parseDeviceRule(rule) !== undefined,
      `${at}[${i}]`,
      isNot(rule, "a rule for devices"),
      'Write TYPE MAJOR:MINOR PERMISSIONS, such as "c 189:* rwm"',
    );
};

export const checkDevices = (issues: Issues, at: string, devices: readonly Device[]): void => {
  const targets = new Set<string>();
  for (const [i, { source, target, permissions }] of devices.entries()) {
    const field = `${at}[${i}]`;
    const remedy = "Use an absolute path, such as /dev/ttyUSB0";
    const isPath = (path: string): boolean => path.startsWith("/") || (isCdiName(source) && target === source);
    issues.check(isPath(source), `${field}.source`, isNot(source, "an absolute path"), remedy);
    issues.check(isPath(target), `${field}.target`, isNot(target, "an absolute path"), remedy);
    issues.check(
      isPermissions(permissions),
      `${field}.permissions`,
      `${JSON.stringify(permissions)} are not permissions`,
      "Use some of r (read), w (write) and m (mknod)",
    );
    issues.check(!targets.has(target), `${field}.target`, `${target} is used by two devices`, "Use each target once");
    targets.add(target);
  }
};
