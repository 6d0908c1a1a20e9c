// The worker thread that unpacks and removes layers. That takes thousands of system calls and a hash of all bytes,
// which would block the agent's event loop. Node's asynchronous rm would not help: it starts all removals at once.
import { createReadStream, rmSync } from "node:fs";
import { dirname } from "node:path";
import { serveCalls } from "#base/node/thread.ts";
import { archiveError } from "#node-agent/storage/images/archive-error.ts";
import { inheritFiles } from "./inherit-files.ts";
import type { LayerCalls } from "./layer-thread.ts";
import { diffIdOf, unpackLayer } from "./unpack-layer.ts";
import { createWriteGuard, type WriteGuard } from "./write-guard.ts";

const read = (path: string) => createReadStream(path, { highWaterMark: 1 << 18 });

/** A thread works for one request. Its layers share a guard, because many small ones can fill a disk too. */
let guard: WriteGuard | undefined;

const guardFor = (archive: string, cancelled: Int32Array): WriteGuard => {
  guard ??= createWriteGuard(dirname(archive), {
    get aborted() {
      return Atomics.load(cancelled, 0) === 1;
    },
  });
  return guard;
};

const functions: LayerCalls = {
  unpack: (archive, dir, cancelled) => unpackLayer(read(archive), dir, guardFor(archive, cancelled)),
  diffId: (archive, cancelled) => diffIdOf(read(archive), guardFor(archive, cancelled)),
  inherit: async (dir, inherited, lower, cancelled) => inheritFiles(dir, inherited, lower, guardFor(dir, cancelled)),
  async remove(paths) {
    for (const path of paths) rmSync(path, { recursive: true, force: true });
  },
};

serveCalls(functions, archiveError);
