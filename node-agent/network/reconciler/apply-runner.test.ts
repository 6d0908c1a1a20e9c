import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { ApplyReport } from "#net/exec/host-networking.ts";
import { createAcknowledgements } from "#node-agent/network/reconciler/acknowledgements.ts";
import { createApplyRunner } from "#node-agent/network/reconciler/apply-runner.ts";
import { ServiceEndpoint } from "#proto/gen/dispatcher.ts";

/** New backends wait for 900 ms after it. */
const REPORT: ApplyReport = { ops: 1, durationUs: 100_000, errors: [], drift: [], flowErrors: [] };

/** One service, whose backends are letters. */
const start = () => {
  const clock = createManualClock();
  let wanted = new Map<string, ServiceEndpoint>();
  const applied: string[] = [];
  const running: PromiseWithResolvers<ApplyReport>[] = [];
  const runner = createApplyRunner({
    clock,
    logger: silentLogger,
    acknowledgements: createAcknowledgements(),
    retries: { record() {}, isPending: () => false },
    wantedServices: () => wanted,
    apply(services) {
      applied.push([...services.values()].flatMap(({ backends }) => backends.map(({ taskId }) => taskId)).join(""));
      running.push(Promise.withResolvers());
      return running.at(-1)!.promise;
    },
  });
  const pass = async (ms: number): Promise<void> => {
    await clock.pass(ms);
    await clock.pass(0);
  };
  return {
    runner,
    applied,
    running,
    pass,
    async want(letters: string): Promise<void> {
      const backends = [...letters].map((taskId) => ({ taskId }));
      wanted = new Map([["s", ServiceEndpoint.fromPartial({ backends })]]);
      if (!runner.delayBackends()) runner.apply().catch(() => {});
      await pass(0);
    },
    async finish(): Promise<void> {
      for (const { resolve } of running.splice(0)) resolve(REPORT);
      await pass(0);
    },
  };
};

describe("apply runner", () => {
  it("applies nothing for new backends until their delay is over", async () => {
    const { applied, want, finish, pass } = start();
    await want("a");
    await finish();
    await want("ab");
    await want("abc");
    await pass(899);
    expect(applied).to.deep.equal(["a"]);
    await pass(1);
    expect(applied).to.deep.equal(["a", "abc"]);
  });

  it("delays backends that come during the apply of others, also if something else needs an apply", async () => {
    const { runner, applied, want, finish, pass } = start();
    await want("a");
    await want("ab");
    void runner.apply();
    await pass(5_000);
    await finish();
    expect(applied).to.deep.equal(["a", "a"]);
    await pass(900);
    expect(applied).to.deep.equal(["a", "a", "ab"]);
  });

  it("applies them although that apply has failed", async () => {
    const { applied, running, want, pass } = start();
    await want("a");
    await want("ab");
    running.pop()!.reject(new Error("the worker has ended"));
    await pass(0);
    expect(applied).to.deep.equal(["a", "ab"]);
  });

  it("never delays the removal of a backend", async () => {
    const { applied, want, finish } = start();
    await want("ab");
    await want("ac");
    await finish();
    await want("c");
    expect(applied).to.deep.equal(["ab", "ac", "c"]);
  });
});
