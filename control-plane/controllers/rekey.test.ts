// Runs the change of keys with simulated nodes, which apply the state and publish their keys after random delays.
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { beginRekey, encryptionOf } from "#control-plane/operations/networks/encryption.ts";
import { createFakeCluster, makeKey, makeNetwork } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { type Encryption, NodeState } from "#proto/gen/types.ts";
import { followRekey } from "./rekey.ts";

const HOUR_MS = 3_600_000;

/** What a node has applied last: the epochs, and for which of them each node had published a key. */
type Applied = { readonly index: number; readonly epochs: Encryption; readonly keys: ReadonlyMap<string, Set<number>> };

const setup = (seed: number, nodes = 4) => {
  const clock = createManualClock();
  const random = seededRandom(seed);
  const cluster = createFakeCluster(seed, nodes);
  const { state } = cluster;
  const applied = new Map<string, Applied>();
  const waiting = new Set<{ readonly nodeId: string; readonly index: number; readonly done: () => void }>();
  const silent = new Set<string>();
  const commit: typeof cluster.commit = (write) => {
    cluster.now = clock.now();
    cluster.commit(write);
  };
  const current = (): Applied => ({
    index: state.index,
    epochs: encryptionOf(state.cluster()!),
    keys: new Map(
      [...state.all("node")].map((node) => [node.id, new Set(node.description!.encryptionKeys.map((k) => k.epoch))]),
    ),
  });

  /** As the agent: it creates keys for the epochs that it is told, and deletes the others. */
  const publish = (nodeId: string): void =>
    commit((tx) => {
      const { active, next, former } = applied.get(nodeId)!.epochs;
      const node = tx.get("node", nodeId)!;
      const encryptionKeys = [former, active, next].filter((epoch) => epoch > 0).map((epoch) => makeKey(epoch));
      tx.put("node", { ...node, description: { ...node.description!, encryptionKeys } });
    });

  const apply = (nodeId: string): void => {
    if (silent.has(nodeId)) return;
    const before = applied.get(nodeId);
    const now = current();
    applied.set(nodeId, now);
    for (const waiter of waiting)
      if (waiter.nodeId === nodeId && waiter.index <= now.index) {
        waiting.delete(waiter);
        waiter.done();
      }
    const { active, next, former } = now.epochs;
    const known = before?.epochs;
    if (known?.active === active && known.next === next && known.former === former) return;
    clock.after(random.int(500), () => publish(nodeId));
  };
  const nodeIds = [...state.all("node")].map(({ id }) => id);
  for (const id of nodeIds) apply(id);
  state.watch(() => {
    for (const id of nodeIds) clock.after(random.int(3_000), () => apply(id));
    checkPairs();
  });

  /** Every packet that a node sends now has a key that its receiver accepts. */
  const checkPairs = (): void => {
    for (const sender of nodeIds)
      for (const receiver of nodeIds) {
        const [from, to] = [applied.get(sender)!, applied.get(receiver)!];
        const { active } = from.epochs;
        if (sender === receiver || silent.has(sender) || silent.has(receiver)) continue;
        const what = `seed ${seed}: epoch ${active} from ${sender} to ${receiver}`;
        expect(from.keys.get(receiver)!.has(active), `${what}: the receiver has no key`).to.equal(true);
        expect([to.epochs.former, to.epochs.active, to.epochs.next], `${what}: not accepted`).to.include(active);
        expect(to.keys.get(sender)!.has(active), `${what}: the sender's key is unknown`).to.equal(true);
      }
  };

  const dispatcher = {
    caughtUp: (nodeId: string, limitMs: number) =>
      new Promise<boolean>((resolve) => {
        if (applied.get(nodeId)!.index >= state.index) return resolve(true);
        const waiter = { nodeId, index: state.index, done: () => resolve(true) };
        waiting.add(waiter);
        clock.after(limitMs, () => resolve(false));
      }),
  };
  const write = async (
    operation: (tx: Parameters<Parameters<typeof commit>[0]>[0], ctx: typeof cluster.ctx) => unknown,
  ) => commit((tx) => void operation(tx, cluster.ctx));
  const replicated = { state, write } as unknown as Parameters<typeof followRekey>[0]["replicated"];
  const start = () => {
    const component = followRekey({ replicated, dispatcher, clock, logger: silentLogger });
    void component.start("");
    return component;
  };
  const epochs = () => {
    const { former, active, next } = encryptionOf(state.cluster()!);
    return [former, active, next];
  };
  const begin = () => commit((tx) => void beginRekey(tx, cluster.ctx));
  return { clock, commit, start, epochs, begin, silent, apply, random };
};

describe("controller of the keys for encrypted networks", () => {
  it("changes them so that each packet arrives at a node that accepts its key, even with new leaders", async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const { clock, start, epochs, begin, random } = setup(seed);
      let leader = start();
      for (let epoch = 2; epoch <= 4; epoch++) {
        begin();
        for (let i = 0; i < 40; i++) {
          await clock.pass(1_000);
          if (random.int(8) !== 0) continue;
          leader.stop("");
          leader = start();
        }
        await clock.pass(30_000);
        expect(epochs(), `seed ${seed}`).to.deep.equal([0, epoch, 0]);
      }
      leader.stop("");
    }
  });

  for (const hasKey of [false, true])
    it(`waits for a node that does not answer and has ${hasKey ? "a" : "no"} new key, until it is down`, async () => {
      const { clock, start, epochs, begin, silent, commit } = setup(1);
      const fall = (state: NodeState): void =>
        commit((tx) => {
          const node = tx.get("node", "n2")!;
          tx.put("node", { ...node, status: { ...node.status!, state } });
        });
      await clock.pass(10_000);
      if (hasKey) {
        begin();
        await clock.pass(10_000);
      }
      silent.add("n2");
      if (!hasKey) begin();
      fall(NodeState.NODE_STATE_UNKNOWN);
      const leader = start();
      await clock.pass(60_000);
      expect(epochs()).to.deep.equal([0, 1, 2]);
      fall(NodeState.NODE_DOWN);
      await clock.pass(60_000);
      expect(epochs()).to.deep.equal([0, 2, 0]);
      leader.stop("");
    });

  it("begins a change every 12 hours while there is an encrypted network", async () => {
    const { clock, start, epochs, commit } = setup(1);
    const leader = start();
    await clock.pass(30 * HOUR_MS);
    expect(epochs()).to.deep.equal([0, 1, 0]);
    commit((tx) => {
      const network = makeNetwork("net1");
      tx.put("network", { ...network, spec: { ...network.spec!, options: { encrypted: "aes-gcm-128" } } });
    });
    await clock.pass(HOUR_MS);
    expect(epochs()).to.deep.equal([0, 2, 0]);
    await clock.pass(25 * HOUR_MS);
    expect(epochs()).to.deep.equal([0, 4, 0]);
    leader.stop("");
    await clock.pass(30 * HOUR_MS);
    expect(epochs()).to.deep.equal([0, 4, 0]);
  });
});
