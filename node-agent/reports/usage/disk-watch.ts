// Measures the disks of the agent's folders, and warns while one of them is filling up. The kernel has no notification for that.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Component } from "#base/supervisor.ts";
import { type DiskSpace, usedPercent } from "#node-agent/reports/usage/disk-space.ts";
import type { DiskWarning } from "#proto/gen/types.ts";

const PERIOD_MS = 5_000;
/** Smaller decreases are ignored, because each change of the warning is written to the replicated log. */
const HYSTERESIS_PERCENT = 2;

export type MeasuredDisk = DiskSpace & { readonly path: string };

export type DiskWatch = {
  readonly run: Component;
  /** Undefined before the first measurement. */
  fullest(): MeasuredDisk | undefined;
  warning(): DiskWarning | undefined;
};

export type DiskWatchOptions = {
  /** They may be on different disks. Those that don't exist are left out. */
  readonly folders: readonly string[];
  /** In percent. Undefined: never warn. */
  readonly threshold: number | undefined;
  readonly read: (path: string) => Promise<DiskSpace>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when the result of `warning` has changed. */
  readonly onChange: () => void;
};

/** Returns `before` itself if nothing has changed that is worth a report. */
const nextWarning = (
  before: DiskWarning | undefined,
  disk: MeasuredDisk,
  threshold: number,
  now: number,
): DiskWarning | undefined => {
  const [spacePercent, inodePercent] = [Math.ceil(disk.spacePercent), Math.ceil(disk.inodePercent)];
  const next = { path: disk.path, spacePercent, inodePercent, since: before?.since ?? now };
  const used = usedPercent(next);
  if (before === undefined) return used >= threshold ? next : undefined;
  if (used < threshold - HYSTERESIS_PERCENT) return undefined;
  const change = used - usedPercent(before);
  return change > 0 || change < -HYSTERESIS_PERCENT ? next : before;
};

export const createDiskWatch = ({ folders, threshold, read, clock, logger, onChange }: DiskWatchOptions): DiskWatch => {
  const sleep = sleepWith(clock);
  let fullest: MeasuredDisk | undefined;
  let warning: DiskWarning | undefined;

  const measure = async (): Promise<MeasuredDisk | undefined> => {
    let found: MeasuredDisk | undefined;
    for (const path of folders) {
      const space = await read(path).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== "ENOENT") throw error;
      });
      if (space === undefined) continue;
      // Folders on one disk are measured at different moments. Name the first one all the same.
      if (found === undefined || Math.ceil(usedPercent(space)) > Math.ceil(usedPercent(found)))
        found = { ...space, path };
    }
    return found;
  };

  const update = (next: DiskWarning | undefined): void => {
    if (next === warning) return;
    if (next === undefined) logger.info("disk has room again", { path: warning?.path });
    else if (warning === undefined) logger.warn("disk is filling up", { ...next });
    warning = next;
    onChange();
  };

  return {
    async run(signal) {
      while (!signal.aborted) {
        fullest = await measure();
        if (fullest !== undefined && threshold !== undefined)
          update(nextWarning(warning, fullest, threshold, clock.now()));
        await sleep(PERIOD_MS, signal);
      }
    },
    fullest: () => fullest,
    warning: () => warning,
  };
};
