import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { DoctorResponse, NetworkView } from "#proto/gen/control.ts";
import { Cluster, Encryption } from "#proto/gen/types.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("encrypted networks", () => {
  const withEpochs = (epochs: Partial<Encryption>): Cluster =>
    Cluster.fromPartial({ id: "c", encryption: Encryption.fromPartial(epochs) });

  it("inspect names nodes that can't encrypt; --verbose adds the connections between the others", async () => {
    const cluster = new FakeCluster();
    const [one, two, three] = cluster.nodes as [
      (typeof cluster.nodes)[0],
      (typeof cluster.nodes)[0],
      (typeof cluster.nodes)[0],
    ];
    const key = { epoch: 3, publicKey: Buffer.alloc(32), spiSalt: Buffer.alloc(16), worn: false, behindNat: false };
    for (const node of [one, two]) node.description!.encryptionKeys = [key];
    three.description!.capabilities = { esp: "add the ESP state: ENOSYS" };
    const view = NetworkView.fromPartial({
      network: {
        id: "n",
        spec: { annotations: { name: "secure" }, driver: "overlay", options: { encrypted: "aes-gcm-128" } },
      },
      tasks: [one, two].map(({ id }, i) => ({ id: `t${i}`, nodeId: id, attachments: [{ networkId: "n" }] })),
    });
    let epochs = withEpochs({ active: 3 });
    const connection = { cipher: "aes-gcm-128", vtep: "", sentBytes: 5, receivedBytes: 7, rejected: 1 };
    const answers = [
      {
        nodeId: one.id,
        encrypted: [
          { ...connection, nodeId: two.id, hasKey: true, since: NOW },
          { ...connection, nodeId: two.id, cipher: "aes-gcm-256", hasKey: true },
        ],
        ipsecErrors: { XfrmInStateSeqError: 1 },
      },
      { nodeId: two.id, encrypted: [{ ...connection, nodeId: one.id, hasKey: false }] },
      { nodeId: three.id, error: "it is down" },
    ].map(DoctorResponse.fromPartial);
    const control = fakeControl({
      getNetwork: async () => ({ view }),
      getCluster: async () => ({ view: { cluster: epochs } }),
      async *doctor() {
        yield* answers;
      },
    });
    const inspect = async (...flags: string[]) =>
      JSON.parse((await tsctl(cluster, ["network", "inspect", ...flags, "secure"], { control })).out)[0];
    const { warnings, ...brief } = await inspect();
    expect(warnings).to.deep.equal([
      "node node-3 gets no containers on this network: its kernel has no ESP (module esp4)",
    ]);
    expect(brief).not.to.have.property("encryption");
    const counts = { sentBytes: 5, receivedBytes: 7, rejected: 1 };
    expect((await inspect("--verbose")).encryption).to.deep.equal({
      cipher: "aes-gcm-128",
      epoch: 3,
      rekeying: false,
      connections: [
        { from: "node-1", to: "node-2", state: "encrypted", keySince: new Date(NOW).toISOString(), ...counts },
        { from: "node-2", to: "node-1", state: "closed: the node has no key yet", ...counts },
      ],
      dropped: { "node-1": { XfrmInStateSeqError: 1 } },
    });
    for (const step of [{ next: 4 }, { former: 2 }]) {
      epochs = withEpochs({ active: 3, ...step });
      expect((await inspect("--verbose")).encryption.rekeying).to.equal(true);
    }
  });

  it("rekey waits until all nodes use only the new keys", async () => {
    const cluster = new FakeCluster();
    let epochs = withEpochs({ active: 1, next: 2 });
    const step = (active: number, former: number): void => {
      epochs = withEpochs({ active, former });
      cluster.emit("update", { $case: "cluster", value: epochs });
    };
    const control = fakeControl({
      rekeyNetworks: async () => ({ encryption: epochs.encryption }),
      async getCluster() {
        setTimeout(() => step(2, 1), 5);
        setTimeout(() => step(2, 0), 10);
        return { view: { cluster: epochs } };
      },
    });
    const { out, code } = await tsctl(cluster, ["network", "rekey"], { control });
    expect([out, code]).to.deep.equal(["All nodes use new keys.\n", 0]);
    expect(epochs.encryption!.former).to.equal(0);
    expect((await tsctl(cluster, ["network", "rekey", "--detach"], { control })).out).to.equal("");
  });
});
