// Whether this host's programs are new enough, and the command that installs packages here.
import {
  HOST_PACKAGES,
  type HostPackage,
  type HostPackageName,
  PACKAGE_MANAGERS,
  packageCommand,
  versionBelow,
} from "#base/host-packages.ts";
import { programOutput } from "./program.ts";
import { findProgram, isInstalled } from "./spawn.ts";

/** Long enough for an overloaded host. */
const LIMIT_MS = 60_000;

/** @param packages by Debian's names, which an unknown system gets too */
export const installCommand = (packages: readonly string[], verb: "install" | "reinstall" = "install"): string => {
  const managers = Object.keys(PACKAGE_MANAGERS) as (keyof typeof PACKAGE_MANAGERS)[];
  return packageCommand(managers.find(isInstalled) ?? "apt-get", verb, packages);
};

/** The problem with its remedy. Undefined if the program is new enough, or missing. */
export const whyTooOld = async (name: HostPackageName): Promise<string | undefined> => {
  const { minimum }: HostPackage = HOST_PACKAGES.find((each) => each.name === name)!;
  const path = findProgram(name);
  if (minimum === undefined || path === undefined) return undefined;
  const { text } = await programOutput(
    `ask ${name} for its version`,
    [path, name === "haproxy" ? "-v" : "--version"],
    LIMIT_MS,
  );
  const version = versionBelow(minimum, text);
  const remedy = "Upgrade it or put a newer one into /usr/local/bin, and restart the agent";
  return version && `${path} is too old: it has version ${version}, and tswarm needs ${minimum}. ${remedy}`;
};
