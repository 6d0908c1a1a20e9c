import { once } from "node:events";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { awaitOwnTags } from "./own-tags.ts";

describe("an agent that does not say whether it has postponed tags", () => {
  it("makes deployments fail, but no other calls", async () => {
    const clock = createManualClock();
    const node = { reportImages: (_, { signal }) => once(signal, "abort").then(() => signal.throwIfAborted()) };
    const outcomes = ["deployStack", "restoreRelease"].map((method) =>
      awaitOwnTags(method, { node, clock, logger }).catch(({ code }) => code),
    );
    await clock.pass(60_000);
    expect(await Promise.all(outcomes)).to.eql(["unavailable", undefined]);
  });

  it("makes deployments fail while it is down only if it has left such tags on its disk", async () => {
    const options = {
      node: { reportImages: () => Promise.reject(new Error("down")) },
      clock: createManualClock(),
      logger,
    };
    const outcomes = [true, false].map((has) =>
      awaitOwnTags("deployStack", { ...options, hasPostponedTags: () => has }).catch(({ code }) => code),
    );
    expect(await Promise.all(outcomes)).to.eql(["unavailable", undefined]);
  });
});
