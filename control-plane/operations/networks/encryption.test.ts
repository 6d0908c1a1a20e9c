import { expect } from "chai";
import { removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { createFakeCluster, makeKey, makeNetwork } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { type EncryptionKey, NodeState } from "#proto/gen/types.ts";
import { beginRekey, nextRekeyStep, type RekeyStep, takeRekeyStep } from "./encryption.ts";

const HOUR_MS = 3_600_000;

const setup = () => {
  const cluster = createFakeCluster(1, 3);
  const { state, ctx } = cluster;
  return {
    cluster,
    next: () => nextRekeyStep(state),
    epochs: () => {
      const { active, next, former } = state.cluster()!.encryption!;
      return [former, active, next];
    },
    take: (step: RekeyStep) => cluster.commit((tx) => takeRekeyStep(tx, ctx, step)),
    begin: () => cluster.commit((tx) => void beginRekey(tx, ctx)),
    publish: (id: string, ...keys: EncryptionKey[]) =>
      cluster.commit((tx) => {
        const node = tx.get("node", id)!;
        tx.put("node", { ...node, description: { ...node.description!, encryptionKeys: keys } });
      }),
    createNetwork: () =>
      cluster.commit((tx) => {
        const network = makeNetwork("net1");
        tx.put("network", { ...network, spec: { ...network.spec!, options: { encrypted: "aes-gcm-128" } } });
      }),
  };
};

describe("change of the keys for encrypted networks", () => {
  it("activates keys that all nodes have published, and then retires the former ones", () => {
    const { next, epochs, take, begin, publish, cluster } = setup();
    begin();
    expect(epochs()).to.deep.equal([0, 1, 2]);
    expect(begin).to.throw(/already in progress and waits for n1, n2, n3/);
    publish("n1", makeKey(1), makeKey(2));
    publish("n2", makeKey(1), makeKey(2));
    expect(next()).to.equal(undefined);
    // A leader that decided earlier must not skip a step.
    take("activate");
    expect(epochs()).to.deep.equal([0, 1, 2]);
    cluster.commit((tx) => {
      const node = tx.get("node", "n3")!;
      tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } });
    });
    expect(next()).to.deep.equal({ step: "activate", at: 0 });
    take("retire");
    take("activate");
    expect(epochs()).to.deep.equal([1, 2, 0]);
    expect(next()).to.deep.equal({ step: "retire", at: 0 });
    expect(begin).to.throw(/already in progress/);
    take("retire");
    expect(epochs()).to.deep.equal([0, 2, 0]);
  });

  it("does not wait for nodes without any key: their kernels have no ESP", () => {
    const { next, begin, publish } = setup();
    for (const id of ["n1", "n2"]) publish(id, makeKey(1), makeKey(2));
    publish("n3");
    begin();
    expect(next()?.step).to.equal("activate");
  });

  it("is due after 12 hours if there is an encrypted network, and after a minute if a node requests it", () => {
    const { next, take, publish, createNetwork, cluster, epochs } = setup();
    expect(next()).to.equal(undefined);
    createNetwork();
    expect(next()?.step).to.equal("begin");
    take("begin");
    for (const id of ["n1", "n2", "n3"]) publish(id, makeKey(1), makeKey(2));
    take("activate");
    take("retire");
    expect(next()).to.deep.equal({ step: "begin", at: cluster.now + 12 * HOUR_MS });
    publish("n1", { ...makeKey(1), worn: true }, makeKey(2));
    expect(next()?.at).to.equal(cluster.now + 12 * HOUR_MS);
    publish("n1", { ...makeKey(2), worn: true });
    expect(next()).to.deep.equal({ step: "begin", at: cluster.now + 60_000 });
    take("begin");
    expect(epochs()).to.deep.equal([0, 2, 3]);
  });

  it("is due when a node was removed, even during another one", () => {
    const { next, take, publish, createNetwork, cluster, epochs } = setup();
    createNetwork();
    const publishAll = (...ids: string[]): void => {
      for (const id of ids) publish(id, makeKey(epochs()[1]!), makeKey(epochs()[2]!));
    };
    const remove = (ref: string) =>
      cluster.commit((tx) => void removeNode(tx, cluster.ctx, { ref, force: true, members: [] }));
    take("begin");
    publishAll("n1", "n2", "n3");
    take("activate");
    remove("n3");
    take("retire");
    expect(next()?.step).to.equal("begin");
    expect(next()?.at).to.be.below(cluster.now);
    take("begin");
    publishAll("n1", "n2");
    take("activate");
    take("retire");
    expect(next()?.at).to.be.above(cluster.now);
    remove("n2");
    expect(next()?.at).to.be.below(cluster.now);
  });
});
