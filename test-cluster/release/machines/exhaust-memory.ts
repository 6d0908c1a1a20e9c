// Uses up the memory of a virtual machine from a cgroup of version 1, and prints the number of kills that were announced.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { oomKills } from "#node-agent/containers/runtime/cgroup.ts";
import { watchMemoryEvents } from "#node-agent/containers/runtime/memory-events.ts";
import { watchOomKills } from "#node-agent/containers/runtime/out-of-memory.ts";

const root = mkdtempSync("/tmp/cgroup-v1-");
const layout = { version: 1, root } as const;
mkdirSync(join(root, "memory"));
execFileSync("mount", ["-t", "cgroup", "-o", "memory", "memory", join(root, "memory")]);
mkdirSync(join(root, "memory/group"));

const announced = Promise.withResolvers<number>();
const memory = { bundle: root, pid: process.pid, kills: (): number => oomKills(layout, "group") };
watchOomKills(memory, (onEvent) => watchMemoryEvents(layout, "group", onEvent), announced.reject).listen(
  announced.resolve,
);

const script = `echo 0 >${root}/memory/group/cgroup.procs; echo 1000 >/proc/self/oom_score_adj; exec tail /dev/zero`;
const [, signal] = await once(spawn("sh", ["-ec", script]), "exit");
setTimeout(announced.resolve, 20_000, 0);
console.log(signal, await announced.promise);
process.exit();
