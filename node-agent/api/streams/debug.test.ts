import { mock } from "node:test";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { prepareDebug } from "#node-agent/api/streams/debug.ts";

describe("the removal of an unused debug image", () => {
  beforeEach(() => mock.timers.enable({ apis: ["setTimeout"] }));
  afterEach(() => mock.timers.reset());

  for (const [error, warnings] of [
    [new Error("the disk is read-only"), 1],
    [new TswarmError("conflict", "the image is in use"), 0],
    [new TswarmError("not_found", "the image is gone"), 0],
  ] as const)
    it(`logs ${warnings} warnings if ${error.message}`, async () => {
      const [warn, remove] = [mock.fn(), mock.fn(() => Promise.reject(error))];
      const context = {
        tasks: { get: () => ({ pid: process.pid }) },
        images: { receive: async () => ({ digest: "sha256:1" }) },
        disk: { images: { remove } },
        describe: async () => {},
        logger: { warn },
      };
      await prepareDebug({ taskId: "t", needsImage: true }, context);
      mock.timers.tick(60_000);
      await new Promise(setImmediate);
      expect([remove.mock.callCount(), warn.mock.callCount()]).to.deep.equal([1, warnings]);
    });
});
