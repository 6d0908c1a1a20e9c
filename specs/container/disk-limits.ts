// Limits of a container for the disks of its node, in the format of `docker run --device-read-bps`: "/dev/sda:10m".
import type { DiskRate } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

/** Parses "PATH:RATE". The path may have colons, as those in /dev/disk/by-path do. Undefined if the text is malformed. */
export const parseDiskRate = (
  written: string,
  parseRate: (text: string) => number | undefined,
): DiskRate | undefined => {
  const colon = written.lastIndexOf(":");
  const rate = colon < 0 ? undefined : parseRate(written.slice(colon + 1));
  return rate === undefined || rate < 0 ? undefined : { path: written.slice(0, colon), rate };
};

/** Linux refuses a limit of 1 with version 2 of control groups (tg_set_limit in block/blk-throttle.c). */
const isRate = (rate: number): boolean => rate === 0 || rate >= 2;

const checkPath = (issues: Issues, at: string, path: string): void => {
  const remedy = "Use the path of a disk on the node, such as /dev/sda";
  issues.check(path.startsWith("/dev/"), at, isNot(path, "in /dev"), remedy);
};

export const checkDiskRates = (issues: Issues, at: string, rates: readonly DiskRate[]): void => {
  for (const [i, { path, rate }] of rates.entries()) {
    checkPath(issues, `${at}[${i}].path`, path);
    issues.check(isRate(rate), `${at}[${i}].rate`, `${rate} is too low`, "Use at least 2, or 0 for no limit");
  }
};

/** 0 is the default of the kernel. */
export const checkDiskWeight = (issues: Issues, at: string, weight: number): void => {
  const isValid = weight === 0 || (weight >= 10 && weight <= 1000);
  issues.check(isValid, at, `the range of blkio weight is from 10 to 1000, not ${weight}`, "Use a number in it");
};

export const checkDeviceWeights = (issues: Issues, at: string, weights: readonly DiskRate[]): void => {
  for (const [i, { path, rate }] of weights.entries()) {
    checkPath(issues, `${at}[${i}].path`, path);
    checkDiskWeight(issues, `${at}[${i}].rate`, rate);
  }
};
