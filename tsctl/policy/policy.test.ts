import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { FlowsResponse } from "#proto/gen/control.ts";
import { Network, Node, Service } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { plain } from "#tsctl/output/plain.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const FILE = `services:
  web: { image: i, ports: ["8000:80"] }
  admin: { image: i, ports: ["8443:443"], x-policy: { allow_from: [{ from: 192.0.2.0/24 }, { from: wbe }] } }
  db: { image: i, x-policy: { mode: audit, allow_to: [{ to: "*.example.org", ports: [443] }] } }
`;
const stack = parseStack(FILE, { name: "shop" });
const service = (key: string): object => ({ kind: "service", id: `shop_${key}` });
const outside = (host?: string): object => ({ kind: "outside", host });

const run = (args: string, flows: object[] = [], earlier: object[] = []): ReturnType<typeof tsctl> => {
  const services = stack.services.map((spec) => ({
    service: Service.fromPartial({ id: spec.annotations!.name, spec, ports: spec.ports }),
  }));
  const control = fakeControl({
    listNodes: async () => ({ nodes: [{ node: Node.fromPartial({ id: "n", status: { addr: "10.0.0.1" } }) }] }),
    listNetworks: async () => ({ networks: [Network.fromPartial({ id: "shop_default", spec: stack.networks[0] })] }),
    listServices: async () => ({ services }),
    listTasks: async () => ({ tasks: [] }),
    getCluster: async () => ({}),
    async *flows() {
      yield FlowsResponse.fromPartial({ flows, earlier: { flows: earlier } });
    },
  });
  return tsctl(new FakeCluster(), ["policy", ...args.split(" ")], { control });
};

describe("tsctl policy", () => {
  for (const [ends, code, start] of [
    ["web db:5432", 0, "allowed"],
    ["web admin:443", 1, "denied"],
    ["192.0.2.7 10.0.0.1:8443", 0, "allowed: 192.0.2.7 -> shop_admin 443/tcp"],
    ["198.51.100.7 10.0.0.1:8443", 1, "denied"],
    ["db a.example.org:443", 0, "allowed"],
    ["db a.example.org:443/udp", 0, "audited"],
    ["web admni:443", 255, "Write admin"],
  ] as const)
    it(`check ${ends}: ${start}`, async () => {
      const result = await run(`check ${ends}`);
      expect(result.out + result.err).to.contain(start);
      expect(result.code).to.equal(code);
    });

  it("has a mode that inspect does not take for that of a port", () =>
    expect(plain({ policy: { mode: 1 } })).to.deep.equal({ policy: { mode: "audit" } }));

  it("ls marks peers that match nothing", async () =>
    expect((await run("ls --format {{.Peer}}:{{.Note}}")).out).to.equal(
      "192.0.2.0/24:\nwbe:matches nothing\n*.example.org:\n",
    ));

  it("suggest allows what has passed, and no more", async () => {
    const from = service("web");
    const flows = [
      { from, to: service("db"), port: 5_432, sentPackets: 1 },
      { from, to: service("db"), port: 5_433, connections: 1 },
      { from, to: service("db"), port: 22, refused: 1, sentPackets: 1 },
      { from, to: service("admin"), port: 443, denied: 1 },
      { from, to: outside("pay.example"), port: 443, connections: 1 },
      { from, to: outside("*.example"), port: 443, connections: 1 },
      { from: outside(), to: service("admin"), port: 443, connections: 1 },
    ];
    const { out } = await run("suggest --stack shop", flows, [
      { from: service("db"), to: outside("10.0.0.1"), port: 8_000, audited: 1 },
    ]);
    expect(out).to.contain("# Denied, and left out: shop_web -> shop_admin 443/tcp");
    expect(out.match(/^ {2}\w+|\{.*/gm)).to.deep.equal([
      "  admin",
      '{ from: "192.0.2.0/24" }',
      "  db",
      "{ from: web, ports: [5432-5433] }",
      "{ to: web, ports: [80] }",
      "  web",
      "{ from: db, ports: [80] }",
      "{ from: outside, ports: [80] } # published, but not observed",
      "{ to: pay.example, ports: [443] }",
      "{ to: db, ports: [5432-5433] }",
    ]);
    const merged = parseStack(
      [FILE, out].map((text) => ({ name: "", text })),
      { name: "shop" },
    );
    expect(merged.services[0]!.task!.policy!.allowTo!.rules).to.have.length(2);
  });
});
