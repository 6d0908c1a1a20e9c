// The worker thread that unpacks and removes layers. That takes thousands of system calls and a hash of all bytes,
// which would block the agent's event loop. Node's asynchronous rm would not help: it starts all removals at once.
import { createReadStream, rmSync } from "node:fs";
import { serveCalls } from "#base/node/thread.ts";
import { archiveError } from "./archive-error.ts";
import type { LayerThread } from "./layer-thread.ts";
import { unpackLayer } from "./unpack-layer.ts";

const functions: LayerThread = {
  unpack: (archive, dir) => unpackLayer(createReadStream(archive, { highWaterMark: 1 << 18 }), dir),
  async remove(paths) {
    for (const path of paths) rmSync(path, { recursive: true, force: true });
  },
};

serveCalls(functions, archiveError);
