// Finds the disks of this node for the limits of a container.
import { existsSync, statSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import type { DiskLimits, DiskRate } from "#proto/gen/types.ts";
import { deviceNumbers } from "./devices.ts";
import type { OciConfig, OciThrottle } from "./oci/bundle.ts";

const throttleOf = ({ path, rate }: DiskRate): OciThrottle => {
  const stats = statSync(path, { throwIfNoEntry: false });
  const remedy = "Choose a disk from `lsblk --nodeps`";
  if (stats === undefined) throw fieldError("not_found", "disk limit", `${path} does not exist on this node`, remedy);
  const { major, minor } = deviceNumbers(stats.rdev);
  // Linux has no limits for partitions.
  if (!stats.isBlockDevice() || existsSync(`/sys/dev/block/${major}:${minor}/partition`))
    throw fieldError("invalid", "disk limit", `${path} is not a whole disk on this node`, remedy);
  return { major, minor, rate };
};

const throttlesOf = (rates: readonly DiskRate[] = []): OciThrottle[] =>
  rates.filter(({ rate }) => rate > 0).map(throttleOf);

/** Adds the limits to a config.json. Throws TswarmError: not_found, invalid (not a disk). */
export const withDiskLimits = (
  config: OciConfig,
  limits: DiskLimits | undefined,
  weights: readonly DiskRate[] = [],
): OciConfig => {
  const lists = Object.entries({
    throttleReadBpsDevice: throttlesOf(limits?.readBps),
    throttleWriteBpsDevice: throttlesOf(limits?.writeBps),
    throttleReadIOPSDevice: throttlesOf(limits?.readIops),
    throttleWriteIOPSDevice: throttlesOf(limits?.writeIops),
    weightDevice: throttlesOf(weights).map(({ major, minor, rate }) => ({ major, minor, weight: rate })),
  }).filter(([, list]) => list.length > 0);
  // crun needs the kernel's controller for disks as soon as there is such an object.
  if (lists.length === 0) return config;
  const resources = { ...config.linux.resources, blockIO: Object.fromEntries(lists) };
  return { ...config, linux: { ...config.linux, resources } };
};
