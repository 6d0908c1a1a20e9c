// Opens the volumes of this node, and connects them to the cluster's records.

import { watch } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { dispatcherOf, type Membership } from "#node-agent/cluster/membership/current-membership.ts";
import type { TaskVolumesOptions } from "#node-agent/storage/volumes/volume-opener.ts";
import { openVolumes, type Volumes } from "#node-agent/storage/volumes/volumes.ts";
import { isStandalone } from "#proto/model/task.ts";
import { localVolumesOf, withReports } from "./reported-volumes.ts";
import { VolumeReports } from "./volume-reports.ts";

const DEADLINE = { deadlineMs: 15_000 };
/** Nothing notifies of a mount, or of changes inside of a volume's folder. */
const SCAN_MS = 60_000;
/** A new folder is no volume until it has content. */
const SETTLE_MS = 1_000;
/** Heartbeats must get through, also on a slow disk. */
const NAMES_PER_TURN = 100;

/** People also copy, delete and mount folders by hand. */
const followFolders = (dir: string, { inventory }: Volumes, reports: VolumeReports, logger: Logger): void => {
  const warn = (error: unknown): void => logger.warn("failed to follow the folders of volumes", { error });
  const scan = async (names: string[]): Promise<void> => {
    while (names.length > 0) {
      inventory.scan(names.splice(0, NAMES_PER_TURN));
      await nextTurn();
    }
  };
  const touched = new Set<string>();
  const scanTouched = (): void => {
    scan([...touched]).catch(warn);
    touched.clear();
  };
  const scanAll = async (): Promise<void> => {
    await scan(inventory.candidates());
    reports.scanned();
  };
  setInterval(() => scanAll().catch(warn), SCAN_MS).unref();
  try {
    watch(dir, { persistent: false }, (_event, name) => {
      if (touched.size === 0) setTimeout(scanTouched, SETTLE_MS).unref();
      touched.add(name ?? "");
    }).on("error", warn);
  } catch (error) {
    warn(error);
  }
};

export const connectVolumes = (
  options: Omit<TaskVolumesOptions, "onChange">,
  membership: Membership,
  describe: () => Promise<void>,
): {
  readonly volumes: Volumes & Pick<VolumeReports, "isUnreported" | "refuseIfNamed">;
  readonly volumeReports: VolumeReports;
} => {
  const { tasks, logger } = options;
  const volumes: Volumes = withReports(
    (name) => volumeReports.changed(name),
    (onChange) => openVolumes({ ...options, onChange }),
  );
  const { inventory } = volumes;
  const volumeReports = new VolumeReports({
    volumes: () => inventory.records,
    used: () => localVolumesOf(tasks().filter((task) => !isStandalone(task))),
    expect: (name) => inventory.expect(name),
    isExpected: (name) => inventory.isExpected(name),
    isConnected: membership.hasLeader,
    record: (request) => dispatcherOf(membership).recordVolumes(request, DEADLINE),
    describe,
    clock: realClock,
    logger,
  });
  followFolders(options.dir, volumes, volumeReports, logger);
  return {
    volumes: {
      ...volumes,
      isUnreported: (name, wake) => volumeReports.isUnreported(name, wake),
      refuseIfNamed: (name) => volumeReports.refuseIfNamed(name),
    },
    volumeReports,
  };
};
