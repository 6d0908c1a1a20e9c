// The platforms on which the tasks of a service may run, as text: "linux/arm64". "any" is an empty part, which matches all nodes.

import { ownValue } from "#base/own-value.ts";
import type { Platform } from "#proto/gen/types.ts";

/** Returns undefined if the text is malformed. */
export const parsePlatform = (written: string): Platform | undefined => {
  const [, os, architecture] = /^(\w+)\/(\w+)$/.exec(written) ?? [];
  if (os === undefined || architecture === undefined) return undefined;
  return { os: os === "any" ? "" : os, architecture: architecture === "any" ? "" : architecture };
};

export const renderPlatform = ({ os, architecture }: Platform): string => `${os || "any"}/${architecture || "any"}`;

/** Architectures have several names, such as x86_64 and amd64. */
export const isSamePlatform = (a: Platform, b: Platform): boolean =>
  a.os === b.os && imageArchitecture(a.architecture) === imageArchitecture(b.architecture);

// Images and tswarm call architectures "amd64" and "arm64". Docker's placement constraints and templates use the names of
// `uname -m`.

const NAMES: Readonly<Record<string, string>> = { x86_64: "amd64", aarch64: "arm64" };

/** Converts a name of either kind, such as "x86_64" to "amd64". */
export const imageArchitecture = (name: string): string => ownValue(NAMES, name) ?? name;

/** Converts "amd64" to "x86_64". */
export const machineArchitecture = (name: string): string =>
  Object.keys(NAMES).find((machine) => NAMES[machine] === name) ?? name;
