// Reads what this host can give to containers: capabilities, limits and an init program.

import { existsSync, readFileSync } from "node:fs";
import { release } from "node:os";
import { TswarmError } from "#base/errors.ts";
import { findProgram } from "#base/linux/spawn.ts";
import { detectCgroups } from "./cgroup.ts";
import type { HostFacts } from "./oci/bundle.ts";
import { capabilitiesOfMask } from "./oci/capabilities.ts";
import { defaultPids, hostPids } from "./reserve.ts";

/** Statically linked programs only, because they run in every image. */
const INITS = ["tini-static", "catatonit", "docker-init"];
const INIT_OF_PODMAN = "/usr/libexec/podman/catatonit";

export const hostFacts = (cgroupParent: string): HostFacts => {
  const { arch } = process;
  if (arch !== "x64" && arch !== "arm64")
    throw new TswarmError("unsupported", `containers need x64 or arm64: there is no seccomp filter for ${arch}`);
  const mask = /^CapBnd:\s*([0-9a-f]+)$/m.exec(readFileSync("/proc/self/status", "latin1"))?.[1] ?? "0";
  const openFiles = /^Max open files\s+\S+\s+(\S+)/m.exec(readFileSync("/proc/self/limits", "latin1"))?.[1];
  const capabilities = capabilitiesOfMask(mask);
  const ownScore = Number(readFileSync("/proc/self/oom_score_adj", "latin1"));
  return {
    arch,
    kernel: release(),
    capabilities,
    // Every process may raise its score, but lowering it needs CAP_SYS_RESOURCE.
    minOomScoreAdj: capabilities.includes("CAP_SYS_RESOURCE") ? -1000 : ownScore,
    maxOpenFiles: openFiles === undefined || openFiles === "unlimited" ? 2 ** 20 : Number(openFiles),
    defaultPids: defaultPids(hostPids()),
    hasSwappiness: detectCgroups().version === 1,
    cgroupParent,
    initPath: [...INITS.flatMap((name) => findProgram(name) ?? []), INIT_OF_PODMAN].find(existsSync),
  };
};
