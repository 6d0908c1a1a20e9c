import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { MNT_DETACH, MS_BIND, mount, umount } from "#base/linux/mount.ts";
import { realClock } from "#base/node/system.ts";
import type { Rootfs } from "#node-agent/storage/images/rootfs.ts";
import type { ResolvedImage } from "#node-agent/storage/images/store.ts";
import { newEntry } from "#node-agent/tasks/reconcile/entry.ts";
import { createOpenFiles } from "#node-agent/tasks/reconcile/open-files.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { Task } from "#proto/gen/types.ts";

describe("files of a container that does not run", () => {
  it("has its mounts, which may be read-only", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-open-"));
    const [fixed, data] = [join(dir, "fixed"), join(dir, "data")];
    for (const path of [fixed, data]) mkdirSync(path);
    writeFileSync(join(fixed, "config"), "of the host");
    const mounts = [
      { type: "bind", source: fixed, target: "/etc/fixed", readOnly: true },
      { type: "bind", source: join(fixed, "config"), target: "/etc/config", readOnly: true },
      { type: "bind", source: data, target: "/data", readOnly: false },
    ];
    const task = Task.fromPartial({ id: "a", spec: { container: { mounts } } });
    const folder = taskPaths(dir, task.id).rootfs;
    const merged = join(folder, "merged");
    for (const path of [merged, join(folder, "upper")]) mkdirSync(path, { recursive: true });
    const open = createOpenFiles({
      entries: new Map([[task.id, newEntry(task, realClock)]]),
      tasksDir: dir,
      rootfs: {
        mark: () => {},
        isMounted: () => false,
        mount: () => mount(merged, merged, "", MS_BIND, ""),
        unmount: async () => umount(merged, MNT_DETACH),
      } as unknown as Rootfs,
      volumes: {
        prepare: async () => ({ mounts: task.spec!.container!.mounts, close: () => {} }),
        release: async () => {},
      },
      imageOf: () => ({}) as ResolvedImage,
      mountImages: (mounts) => [...mounts],
    });
    const files = await open(task.id);
    try {
      const at = (path: string): string => `/proc/self/fd/${files.root}${path}`;
      expect(readFileSync(at("/etc/fixed/config"), "utf8")).to.equal("of the host");
      for (const path of ["/etc/fixed/config", "/etc/fixed/new", "/etc/config"])
        expect(() => writeFileSync(at(path), "changed"), path).to.throw("EROFS");
      writeFileSync(at("/data/new"), "");
      expect(existsSync(join(data, "new"))).to.equal(true);
    } finally {
      await files.close();
      rmSync(dir, { recursive: true });
    }
  });
});
