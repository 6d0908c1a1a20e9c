import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "#base/log.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { AssignedFault } from "#proto/gen/fault.ts";
import { Task } from "#proto/gen/types.ts";
import { createFaultInjector } from "./injector.ts";
import { sparingFaults } from "./peers.ts";

const task = (id, ipv4) => Task.fromPartial({ id, nodeId: "n1", attachments: [{ networkId: "back", ipv4 }] });
const assigned = AssignedFault.fromPartial({
  fault: { id: "f1", remainingMs: 10_000, spec: { from: { taskId: "web" }, partition: true } },
  senders: [{ address: "10.0.0.1" }],
  peers: [
    { address: "10.0.0.2", networkId: "back" },
    { address: "10.0.0.3", networkId: "other" },
    { address: "10.0.0.4", nodeId: "n2" },
  ],
});
const withFault = (more = {}) => ({
  ...emptyView,
  tasks: new Map([task("web", "10.0.0.1/24"), task("db", "10.0.0.2/24")].map((each) => [each.id, each])),
  faults: new Map([["fault/f1", assigned]]),
  ...more,
});

describe("the injector of faults", () => {
  let host = { dir: "", now: 0, written: undefined, errors: [] };
  beforeEach(() => {
    host = { dir: mkdtempSync(join(tmpdir(), "injector-")), now: 0, written: undefined, errors: [] };
  });
  afterEach(() => rmSync(host.dir, { recursive: true }));

  const start = async (view, bootId = "first") => {
    const write = async (wanted) => {
      host.written = [...wanted.values()].flat().map(({ peers, endsAt }) => `${peers} until ${endsAt}`);
      return host.errors;
    };
    const clock = { monotonic: () => host.now, after: () => () => {} };
    const injector = createFaultInjector({ file: join(host.dir, "ends"), clock, bootId, write, logger: silentLogger });
    injector.update(view);
    await injector.refresh();
    return injector;
  };

  it("does nothing without faults", async () => {
    await start(emptyView);
    assert.equal(host.written, undefined);
  });

  it("keeps the first deadline over restarts, whatever the managers say", async () => {
    for (const view of [withFault(), withFault({ isSaved: true }), withFault()]) {
      await start(view);
      assert.deepEqual(host.written, ["10.0.0.2 until 10000"]);
      host.now += 4_000;
    }
    await start(withFault());
    assert.deepEqual(host.written, []);
    await start(emptyView);
    assert.deepEqual(readdirSync(host.dir), []);
  });

  it("takes no fault from the saved view after a reboot", async () => {
    await start(withFault());
    await start(withFault({ isSaved: true }), "second");
    assert.deepEqual(host.written, []);
  });

  it("waits for the view before it answers, and reports the kernel's refusal", async () => {
    const injector = await start(emptyView);
    const confirmed = injector.confirm({ id: "f1", removed: false }, new AbortController().signal);
    host.errors = [{ ns: "c", ids: ["f1"], message: "no ifb" }];
    injector.update(withFault());
    await assert.rejects(confirmed, /no ifb/);
  });

  it("keeps the node's pings away from both directions of a fault", async () => {
    const { ping } = sparingFaults({ ping: async () => ({ outcome: "timeout" }) }, withFault);
    const results = await Promise.all([ping("web", "10.0.0.2"), ping("db", "10.0.0.1"), ping("web", "10.0.0.3")]);
    assert.deepEqual(
      results.map(({ outcome }) => outcome),
      ["blocked", "blocked", "timeout"],
    );
  });
});
