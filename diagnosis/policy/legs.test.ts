import { expect } from "chai";
import { Node, Service, Task } from "#proto/gen/types.ts";
import { verdictOf } from "#specs/policy/verdict.ts";
import { withWorkloads } from "./connections.ts";
import { legOf } from "./legs.ts";

describe("a published port, from a container without a common network", () => {
  const outcomeUnder = (peer: string): string => {
    const policy = { allowFrom: { rules: [{ peer }] } };
    const spec = { annotations: { name: "db" }, task: { policy } };
    const cluster = withWorkloads({
      nodes: [1, 2].map((n) => Node.fromPartial({ id: `n${n}`, status: { addr: `10.0.0.${n}` } })),
      networks: [],
      services: [Service.fromPartial({ id: "db", spec, ports: [{ published: 81, target: 80 }] })],
      tasks: [Task.fromPartial({ id: "t", name: "other", nodeId: "n1" })],
      dataPathPort: 0,
    });
    return verdictOf(legOf(cluster, "other", { host: "10.0.0.2", port: 81, protocol: "tcp" })).outcome;
  };

  it("is judged by the client's workload, and not by its node", () => {
    const peers = ["other", "0.0.0.0/0", "::/0", "nodes", "10.0.0.1", "outside"];
    expect(peers.filter((peer) => outcomeUnder(peer) === "allowed")).to.deep.equal(["other", "0.0.0.0/0"]);
  });
});
