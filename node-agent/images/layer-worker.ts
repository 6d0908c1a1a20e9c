// The worker thread that unpacks and removes layers. That takes thousands of system calls and a hash of all bytes,
// which would block the agent's event loop. Node's asynchronous rm would not help: it starts all removals at once.
import { createReadStream, rmSync } from "node:fs";
import { serveCalls } from "#base/node/thread.ts";
import { archiveError } from "./archive-error.ts";
import type { LayerThread } from "./layer-thread.ts";
import { diffIdOf, unpackLayer } from "./unpack-layer.ts";

const read = (path: string) => createReadStream(path, { highWaterMark: 1 << 18 });

const functions: LayerThread = {
  unpack: (archive, dir) => unpackLayer(read(archive), dir),
  diffId: (archive) => diffIdOf(read(archive)),
  async remove(paths) {
    for (const path of paths) rmSync(path, { recursive: true, force: true });
  },
};

serveCalls(functions, archiveError);
