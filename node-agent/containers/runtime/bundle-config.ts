// The config.json of a container: the pure translation of oci/, with what must be read from the image and the host.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { type resolveCdi, withCdiEdits } from "./cdi.ts";
import type { ContainerRecord } from "./container-record.ts";
import { grantedDevices } from "./devices.ts";
import { withDiskLimits } from "./disk-limits.ts";
import { withNestedMounts } from "./nested-mounts.ts";
import { type HostFacts, isTerm, type OciConfig, ociConfig, parseConfig } from "./oci/bundle.ts";
import { userIn } from "./rootfs-file.ts";
import type { ContainerSpec } from "./runtime.ts";

type Cdi = Awaited<ReturnType<typeof resolveCdi>>;

export const configOf = (
  spec: ContainerSpec,
  host: HostFacts,
  { devices, edits }: Cdi,
  memoryPath: string,
): OciConfig => {
  if (spec.init && !host.initPath) {
    const remedy = "Install tini or catatonit on the node, or disable init";
    throw fieldError("unsupported", "init", "this node has no init program for containers", remedy);
  }
  const user = userIn(spec.rootfs, spec.user, spec.groups);
  const granted = grantedDevices({ privileged: spec.privileged, devices });
  const plain = withNestedMounts(ociConfig(spec, user, host, granted, memoryPath));
  return withDiskLimits(withCdiEdits(plain, edits), spec.diskLimits, spec.deviceWeights);
};

/** The configuration for further processes in a container. */
export const readConfig = (bundle: string, { hasDefaultTerm }: ContainerRecord): OciConfig => {
  const config = parseConfig(readFileSync(join(bundle, "config.json"), "utf8"));
  const env = config.process.env.filter((variable) => !(hasDefaultTerm && isTerm(variable)));
  return { ...config, process: { ...config.process, env } };
};
