import { expect } from "chai";
import { Node, PortMode, Service, Task } from "#proto/gen/types.ts";
import { verdictOf } from "#specs/policy/verdict.ts";
import { connectionText, withWorkloads } from "./connections.ts";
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

describe("a published port at an address of a node", () => {
  const node = (n) =>
    Node.fromPartial({ id: `n${n}`, status: { addr: `10.0.0.${n}` }, description: { addresses: [`fd00::${n}/128`] } });
  const ports = [
    { published: 81, target: 80 },
    { published: 82, target: 80, mode: PortMode.HOST },
    { published: 83, target: 80, hostIp: "10.0.0.1" },
  ];
  const cluster = withWorkloads({
    nodes: [node(1), node(2)],
    networks: [],
    services: [Service.fromPartial({ id: "db", spec: { annotations: { name: "db" } }, ports })],
    tasks: [Task.fromPartial({ id: "t", serviceId: "db", nodeId: "n1", ports: [ports[1]] })],
    dataPathPort: 0,
  });

  for (const [host, port, kind] of [
    ["fd00::2", 81, "workload"],
    ["fd00:0::2", 81, "workload"],
    ["fd00::3", 81, "outside"],
    ["fd00::1", 82, "workload"],
    ["10.0.0.2", 82, "node"],
    ["nodes", 82, "workload"],
    ["10.0.0.1", 83, "workload"],
    ["fd00::1", 83, "node"],
  ])
    it(`port ${port} of ${host} leads to: ${kind}`, () =>
      expect(legOf(cluster, "outside", { host, port, protocol: "tcp" }).to.kind).to.equal(kind));

  it("knows a node as the client by each of its addresses", () =>
    expect(legOf(cluster, "fd00::1", { host: "fd00::2", port: 81, protocol: "tcp" }).from).to.deep.equal({
      kind: "node",
      address: "fd00::1",
    }));
});

describe("the proxy as an end", () => {
  const nameOf = (from, host, port, routes = [{ host: "shop.test" }]) => {
    const description = { floating: { addresses: ["192.0.2.50"] } };
    const cluster = withWorkloads({
      nodes: [Node.fromPartial({ id: "n1", status: { addr: "192.0.2.1" }, proxy: { ipv4: "10.0.0.3" }, description })],
      networks: [],
      services: [Service.fromPartial({ id: "web", spec: { annotations: { name: "web" }, routes } })],
      tasks: [],
      dataPathPort: 0,
    });
    return connectionText(legOf(cluster, from, { host, port, protocol: "tcp" }));
  };

  it("is a client by its name and by its address", () => {
    for (const from of ["system:proxy", "10.0.0.3"])
      expect(nameOf(from, "web", 80)).to.equal("system:proxy -> web 80/tcp");
  });

  it("is behind two ports of all nodes while routes exist", () => {
    for (const host of ["nodes", "192.0.2.1", "192.0.2.50"]) {
      expect(nameOf("web", host, 443)).to.equal("web -> system:proxy 443/tcp");
      expect(nameOf("web", host, 22)).to.equal("web -> nodes 22/tcp");
      expect(nameOf("web", host, 443, [])).to.equal("web -> nodes 443/tcp");
    }
  });
});
