import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { GetCaResponse } from "#proto/gen/control.ts";
import { Cluster, Node, NodeState } from "#proto/gen/types.ts";
import { rotationLines } from "#tsctl/cluster/ca.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const MINUTE = 60_000;
const root = (name: string) => ({
  name,
  certificatePem: Buffer.from(`certificate of ${name}`),
  digest: `digest-${name}`,
});

describe("tsctl cluster ca", () => {
  /** Three nodes, of which the last one is down. `done`: the nodes that have new certificates. */
  const rotating = (...done: number[]): GetCaResponse =>
    GetCaResponse.fromPartial({
      root: root("old"),
      rotation: {
        ...{ root: root("new"), startedAt: NOW },
        nodes: [1, 2, 3].map((n) => ({
          ...{ nodeId: `id${n}`, name: `node${n}`, renewed: done.includes(n) },
          status: { state: n === 3 ? NodeState.NODE_DOWN : NodeState.NODE_READY, since: NOW - 5 * MINUTE },
        })),
      },
    });
  const over = GetCaResponse.fromPartial({ root: root("new") });

  const run = async (args: string, answers: GetCaResponse[], during: (cluster: FakeCluster) => void = () => {}) => {
    const cluster = new FakeCluster();
    const asked: boolean[] = [];
    const control: Partial<Control> = {
      async getCa({ rotate = false }) {
        asked.push(rotate);
        // The state is loaded after the watch has started.
        if (asked.length === 2) setTimeout(() => during(cluster), 5);
        return answers[Math.min(asked.length, answers.length) - 1]!;
      },
    };
    return { ...(await tsctl(cluster, ["cluster", "ca", ...args.split(" ").filter(Boolean)], { control })), asked };
  };

  it("prints the root certificate; during a rotation both certificates, and its progress on stderr", async () => {
    expect(await run("", [over])).to.include({ out: "certificate of new\n", err: "", code: 0 });
    const { out, err } = await run("", [rotating(1)]);
    expect(out).to.equal("certificate of new\ncertificate of old\n");
    expect(err).to.contain("1 out of 3 nodes");
    const json = JSON.parse((await run("--format json", [rotating(1)])).out);
    expect([json.root.digest, json.rotation.nodes[2].status.state]).to.deep.equal(["digest-old", "down"]);
  });

  it("--rotate follows the rotation until it has completed", async () => {
    const { out, code, asked } = await run("--rotate", [rotating(), rotating(1)], (cluster) => {
      const node = (n: number) =>
        Node.fromPartial({
          id: `id${n}`,
          issuer: "new",
          spec: { annotations: { name: `node${n}` } },
          status: { state: 2 },
        });
      cluster.emit("update", { $case: "node", value: node(2) });
      cluster.emit("update", { $case: "node", value: node(3) });
      cluster.emit("update", { $case: "cluster", value: Cluster.fromPartial({}) });
    });
    expect([code, asked]).to.deep.equal([0, [true, false]]);
    expect(out.split("\n").filter((line) => /^(overall|node|waiting)/.test(line))).to.deep.equal([
      "overall progress: 1 out of 3 nodes have a certificate of the new CA",
      "node1: renewed",
      "node2: renewing",
      "node3: down for 5 minutes",
      "overall progress: 2 out of 3 nodes have a certificate of the new CA",
      "node2: renewed",
      "waiting: start node3 again, or run: tsctl node rm node3",
      "overall progress: 3 out of 3 nodes have a certificate of the new CA",
      "node3: renewed",
    ]);
    expect(out).to.contain("join tokens were replaced").and.contain("Make a new backup");
  });

  it("supports --detach, -q, and rotations that complete immediately", async () => {
    expect((await run("--rotate", [rotating(), over])).out).to.contain("Replaced the CA");
    const detached = await run("--rotate --detach", [rotating()]);
    expect(detached.asked).to.deep.equal([true]);
    expect(detached.out).to.not.contain("Replaced the CA");
    expect(await run("--rotate -q", [rotating(), over])).to.include({ out: "", code: 0 });
  });

  it("shows why a second rotation is refused", async () => {
    const control: Partial<Control> = {
      getCa: async () => {
        throw fieldError("conflict", "ca", "a rotation is already in progress", "Start these nodes");
      },
    };
    const { code, err } = await tsctl(new FakeCluster(), ["cluster", "ca", "--rotate"], { control });
    expect(code).to.equal(1);
    expect(err).to.contain("already in progress").and.contain("Start these nodes");
  });

  it("lists only some of the missing nodes of a large cluster", () => {
    const nodes = Array.from({ length: 100 }, (_, n) => ({
      ...{ nodeId: `id${n}`, name: `node${n}`, renewed: n < 50 },
      status: { state: NodeState.NODE_DOWN, since: NOW, message: "", addr: "", left: false },
    }));
    const lines = rotationLines(nodes, NOW);
    expect(lines).to.have.length(22);
    expect(lines[1]).to.contain("node50: down");
  });
});
