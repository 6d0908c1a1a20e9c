import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { oomKills } from "./cgroup.ts";
import { watchMemoryEvents } from "./memory-events.ts";
import { watchOomKills } from "./out-of-memory.ts";

// limits.test.ts tests the cgroups of this host.
describe("memory events of cgroup v2", () => {
  it("lead to one read for many notifications, and tell only of kills", async () => {
    const layout = { version: 2, root: mkdtempSync(join(tmpdir(), "memory-events-")) } as const;
    mkdirSync(join(layout.root, "group"));
    const write = (max: number, kills: number): void =>
      writeFileSync(join(layout.root, "group/memory.events"), `max ${max}\noom_kill ${kills}\n`);
    write(0, 0);
    let reads = 0;
    const kills = (): number => {
      reads++;
      return oomKills(layout, "group");
    };
    const killed = Promise.withResolvers<number>();
    const memory = { bundle: layout.root, pid: process.pid, kills };
    const watch = watchOomKills(memory, (onEvent) => watchMemoryEvents(layout, "group", onEvent), killed.reject);
    try {
      watch.listen(killed.resolve);
      for (let max = 1; max <= 50; max++) write(max, 0);
      write(51, 2);
      expect([await killed.promise, reads]).to.deep.equal([2, 2]);
    } finally {
      watch.close();
      rmSync(layout.root, { recursive: true });
    }
  });
});
