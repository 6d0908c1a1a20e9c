// Runs the health check of a container with its own seccomp profile. `enter` (probe.ts) runs under the container's filter,
// and such a profile may forbid what it needs, such as fork(2). So each check is an exec, as on a host that can't run `enter`.
import { finished } from "node:stream/promises";
import { MAX_PROBE_OUTPUT } from "./probe.ts";
import { readLater } from "./program-output.ts";
import type { ExecHandle, Probe } from "./runtime.ts";

/** @param exec starts the program of the check */
export const createExecProbe = (exec: () => Promise<ExecHandle>): Probe => ({
  close() {},
  async run(timeoutMs) {
    const handle = await exec();
    handle.stdin.end();
    let output = Buffer.alloc(0);
    const keepStart = (stream: NodeJS.ReadableStream): Promise<void> => {
      stream.on("data", (chunk: Buffer) => {
        const room = MAX_PROBE_OUTPUT - output.length;
        if (room > 0) output = Buffer.concat([output, chunk.subarray(0, room)]);
        else readLater(stream);
      });
      return finished(stream);
    };
    const outputs = [handle.stdout, handle.stderr].map(keepStart);
    const ended = Promise.all([handle.exit, ...outputs]).then(([code]) => code);
    const late = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => late.resolve(undefined), timeoutMs);
    const code = await Promise.race([ended, late.promise]).finally(() => clearTimeout(timer));
    if (code === undefined) handle.kill();
    return { code, output: output.toString() };
  },
});
