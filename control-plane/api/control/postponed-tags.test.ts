import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { APP, withBuilds } from "#control-plane/api/access/testing/built-images.ts";
import { digestOf, stackOf, webOf } from "#control-plane/api/access/testing/two-stacks.ts";
import { serveImage } from "#node-agent/api/streams/images.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import { createControlService } from "./control-service.ts";
import { collectPostponedTags } from "./postponed-tags.ts";

describe("a deployment while another manager has postponed the name of a build", () => {
  /** Deploys through m1. The agent of m2 has a session after `sessionInMs`. */
  const deploy = async ({ sessionInMs = 0, reachable = true, imageDigest = "", records = true }) => {
    const cluster = await withBuilds();
    await cluster.build("m1", "former");
    await cluster.store("m2", "latest");
    const clock = createManualClock();
    const failure = new TswarmError("unavailable", "no");
    const tags = { recorded: () => (records ? cluster.record("m2", "latest") : Promise.reject(failure)) };
    const ask = async function* (_nodeId, request, onLost, signal) {
      if (sessionInMs > 0) onLost(failure);
      await new Promise((resolve) => {
        clock.after(signal.aborted ? 0 : sessionInMs, resolve);
        signal.addEventListener("abort", resolve);
      });
      const frames = [];
      if (!signal.aborted) await serveImage(request().value, { tags }, frames, signal);
      yield* frames;
    };
    const log = { status: () => ({ members: [{ nodeId: "m2", reachable }] }) };
    const parts = { replicated: cluster.replicated, log, dispatcher: { broker: { ask } } };
    const control = createControlService({ ...parts, clock, random: seededRandom(1) });
    const request = DeployStackRequest.fromPartial(stackOf("shop", [webOf("shop", { image: APP, imageDigest })]));
    const answer = control.deployStack(request, { peer: { nodeId: "m1", role: "manager" } });
    await clock.pass(10_000);
    const warns = (await answer).warnings.some((text) => text.includes("m2 did not answer"));
    return { digest: cluster.state.serviceByName("shop_web").spec.task.container.imageDigest, warns };
  };

  for (const sessionInMs of [0, 1_000])
    it(`gets that build if the agent connects after ${sessionInMs} ms`, async () => {
      expect(await deploy({ sessionInMs })).to.eql({ digest: digestOf("latest"), warns: false });
    });

  for (const fault of [{ sessionInMs: 60_000 }, { sessionInMs: 1_000, reachable: false }, { records: false }])
    it(`warns with ${JSON.stringify(fault)}`, async () => {
      expect(await deploy(fault)).to.eql({ digest: digestOf("former"), warns: true });
    });

  it("is silent if it brings its own build", async () => {
    const digest = digestOf("former");
    expect(await deploy({ sessionInMs: 60_000, imageDigest: digest })).to.eql({ digest, warns: false });
  });
});

describe("a deployment with a token on the only manager", () => {
  it("asks its agent, because the call may not have come through it", async () => {
    const { replicated } = await withBuilds();
    const [only] = replicated.state.managers();
    const asked = [];
    const ask = async function* (nodeId) {
      yield asked.push(nodeId);
    };
    const parts = { state: { managers: () => [only] }, broker: { ask }, clock: createManualClock() };
    expect(await collectPostponedTags(parts, { peer: { nodeId: only.id, role: "manager" } })).to.eql([]);
    expect(asked).to.eql([]);
    expect(await collectPostponedTags(parts, { account: "ci" })).to.eql([]);
    expect(asked).to.eql([only.id]);
  });
});
