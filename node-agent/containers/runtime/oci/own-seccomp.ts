// Selects the rules of a user's seccomp profile that apply to a container on this node.
import type { ProfileRule, SeccompProfile } from "#specs/container/seccomp-profile.ts";
import type { Seccomp } from "./seccomp.ts";

type Target = {
  readonly arch: "x64" | "arm64";
  /** Such as "6.1.0-18-amd64". */
  readonly kernel: string;
  /** The bounding set of the container. */
  readonly capabilities: readonly string[];
};

/** Conditions have Go's names of architectures, and `archMap` has those of libseccomp. */
const ARCHITECTURES = {
  x64: { go: "amd64", libseccomp: "SCMP_ARCH_X86_64" },
  arm64: { go: "arm64", libseccomp: "SCMP_ARCH_AARCH64" },
} as const;

export const isAtLeast = (kernel: string, least: string): boolean => {
  const [major = 0, minor = 0] = kernel.split(".").map((part) => Number.parseInt(part, 10));
  const [leastMajor = 0, leastMinor = 0] = least.split(".").map(Number);
  return major === leastMajor ? minor >= leastMinor : major > leastMajor;
};

/** A rule needs all conditions of `includes`, and none of `excludes`. */
const applies = ({ includes, excludes }: ProfileRule, { arch, kernel, capabilities }: Target): boolean => {
  const { go } = ARCHITECTURES[arch];
  const isHeld = (name: string): boolean => capabilities.includes(name);
  if (excludes.arches.includes(go) || excludes.caps.some(isHeld)) return false;
  if (excludes.minKernel !== "" && isAtLeast(kernel, excludes.minKernel)) return false;
  if (includes.arches.length > 0 && !includes.arches.includes(go)) return false;
  return includes.caps.every(isHeld) && isAtLeast(kernel, includes.minKernel);
};

/** Returns the filter in the format of the OCI runtime specification. */
export const ownSeccomp = (profile: SeccompProfile, target: Target): Seccomp => {
  const { defaultAction, defaultErrnoRet, flags } = profile;
  const family = profile.archMap.find(({ architecture }) => architecture === ARCHITECTURES[target.arch].libseccomp);
  const rules = profile.syscalls.filter((rule) => rule.names.length > 0 && applies(rule, target));
  return {
    defaultAction,
    ...(defaultErrnoRet !== undefined && { defaultErrnoRet }),
    architectures: family ? [family.architecture, ...family.subArchitectures] : profile.architectures,
    ...(flags.length > 0 && { flags }),
    syscalls: rules.map(({ names, action, errnoRet, args }) => ({
      names,
      action,
      ...(errnoRet !== undefined && { errnoRet }),
      ...(args.length > 0 && { args }),
    })),
  };
};
