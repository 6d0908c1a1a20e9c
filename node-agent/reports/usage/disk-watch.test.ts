import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { diskSpaceOf } from "#node-agent/reports/usage/disk-space.ts";
import { createDiskWatch } from "#node-agent/reports/usage/disk-watch.ts";
import { diskWarningText } from "#proto/model/node.ts";

const disk = (space: number, inodes = 0) =>
  diskSpaceOf({ blocks: 100, bfree: 100 - space, bavail: 100 - space, bsize: 4096, files: 100, ffree: 100 - inodes });

describe("watching disks", () => {
  const start = (threshold: number | undefined) => {
    const clock = createManualClock();
    const disks = new Map([["/data", disk(10)]]);
    const reports: string[] = [];
    const watch = createDiskWatch({
      folders: ["/data", "/data/volumes"],
      threshold,
      read: async (path) => disks.get(path) ?? Promise.reject(Object.assign(new Error(path), { code: "ENOENT" })),
      clock,
      logger: silentLogger,
      onChange: () => reports.push(diskWarningText(watch.warning())),
    });
    void watch.run(new AbortController().signal);
    const set = (space: number, inodes = 0, path = "/data"): Promise<void> => {
      disks.set(path, disk(space, inodes));
      return clock.pass(5_000);
    };
    return { set, reports };
  };

  it("counts as df does, and knows filesystems without limits", () => {
    const ext4 = diskSpaceOf({ blocks: 100, bfree: 24, bavail: 19, bsize: 1024, files: 10, ffree: 9 });
    expect(ext4).to.include({ spacePercent: 80, inodePercent: 10, freeBytes: 24 * 1024 });
    const unlimited = diskSpaceOf({ blocks: 0, bfree: 0, bavail: 0, bsize: 4096, files: 0, ffree: 0 });
    expect(unlimited).to.include({ spacePercent: 0, inodePercent: 0, freeBytes: Infinity, freeInodes: Infinity });
  });

  it("warns from the threshold on, and does not report each small change", async () => {
    const { set, reports } = start(90);
    for (const percent of [89, 90, 89, 90, 95, 94, 95, 87, 89]) await set(percent);
    expect(reports).to.deep.equal(["90% of the space for /data is in use", "95% of the space for /data is in use", ""]);
  });

  it("warns of inodes, and of a folder on another disk", async () => {
    const { set, reports } = start(90);
    await set(20, 97, "/data/volumes");
    expect(reports).to.deep.equal(["97% of the inodes for /data/volumes are in use"]);
  });

  it("does not warn if that is turned off", async () => {
    const { set, reports } = start(undefined);
    await set(100, 100);
    expect(reports).to.deep.equal([]);
  });
});
