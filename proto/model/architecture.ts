// Images and tswarm call architectures "amd64" and "arm64". Docker's placement constraints and templates use the names of
// `uname -m`.
import { ownValue } from "#base/own-value.ts";

const NAMES: Readonly<Record<string, string>> = { x86_64: "amd64", aarch64: "arm64" };

/** Converts a name of either kind, such as "x86_64" to "amd64". */
export const imageArchitecture = (name: string): string => ownValue(NAMES, name) ?? name;

/** Converts "amd64" to "x86_64". */
export const machineArchitecture = (name: string): string =>
  Object.keys(NAMES).find((machine) => NAMES[machine] === name) ?? name;
