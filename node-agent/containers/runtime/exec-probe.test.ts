import { PassThrough, Readable } from "node:stream";
import { expect } from "chai";
import { createExecProbe } from "./exec-probe.ts";
import { MAX_PROBE_OUTPUT } from "./probe.ts";
import type { ExecHandle } from "./runtime.ts";

describe("a health check that runs as an exec", () => {
  it("does not keep the agent busy with endless output", async () => {
    let pieces = 0;
    const stdout = new Readable({
      read() {
        pieces++;
        setImmediate(() => this.push(Buffer.alloc(1 << 16, "y")));
      },
    });
    const handle: Partial<ExecHandle> = {
      stdin: new PassThrough(),
      stdout,
      stderr: Readable.from([]),
      exit: new Promise(() => {}),
      kill: () =>
        void stdout
          .pause()
          .removeAllListeners("data")
          .on("data", () => stdout.pause()),
    };
    const result = await createExecProbe(async () => handle as ExecHandle).run(200);
    expect(result).to.deep.equal({ code: undefined, output: "y".repeat(MAX_PROBE_OUTPUT) });
    // At most one for each pause of 5 ms that fits into the timeout.
    expect(pieces).to.be.below(60);
  });
});
