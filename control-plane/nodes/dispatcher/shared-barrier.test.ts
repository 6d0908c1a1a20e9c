import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { shareBarriers } from "#control-plane/nodes/dispatcher/shared-barrier.ts";

describe("read barriers for sessions", () => {
  it("are shared in a crowd, but never with a caller that arrives after one has begun", async () => {
    const clock = createManualClock();
    const begun: PromiseWithResolvers<void>[] = [];
    const begin = (): Promise<void> => {
      begun.push(Promise.withResolvers());
      return begun.at(-1)!.promise;
    };
    let queuedSince = clock.monotonic();
    const barrier = shareBarriers(clock, begin, () => queuedSince);
    void barrier();
    expect(begun).to.have.length(1);
    queuedSince -= 1_000;
    const passed: string[] = [];
    for (const name of ["a", "b"]) void barrier().then(() => passed.push(name));
    await clock.pass(100);
    const late = barrier().catch(() => "refused");
    begun[1]!.resolve();
    await clock.pass(100);
    expect(passed).to.deep.equal(["a", "b"]);
    expect(begun).to.have.length(3);
    begun[2]!.reject(new Error("no leader"));
    expect(await late).to.equal("refused");
  });
});
