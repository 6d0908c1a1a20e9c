import { expect } from "chai";
import { parse } from "yaml";
import { fakeControl } from "#client/testing/fake-control.ts";
import { DeployStackResponse, FlowsResponse } from "#proto/gen/control.ts";
import { Network, Node, Service, Task, TaskState } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const OPEN = `services:
  front: { image: i, ports: ["8100:80"], networks: [edge] }
  cron: { image: i }
  db: { image: i }
networks: { edge: {} }
x-tests:
  - { from: cron, to: "db:5432", expect: denied }
  - { from: node1, to: "node1:8100" }
  - { from: later, to: "db:1" }
`;
const CLOSED = OPEN.replaceAll("image: i", "image: i, x-policy: { allow_from: [{ from: 192.0.2.0/24, ports: [80] }] }");

const run = async (deployed: string, args: string, down: readonly string[] = []): Promise<string> => {
  const stack = parseStack(deployed, { name: "blog" });
  const services = stack.services.map((spec) =>
    Service.fromPartial({ id: spec.annotations!.name, spec, ports: spec.ports }),
  );
  const status = { state: TaskState.TASK_RUNNING };
  const node = Node.fromPartial({ id: "node1", status: { addr: "10.0.0.1" } });
  const [from, to] = ["blog_cron", "blog_db"].map((id) => ({ kind: "service", id }));
  const control = fakeControl({
    listNodes: async () => ({ nodes: [{ node }] }),
    listNetworks: async () => ({
      networks: stack.networks.map((spec) => Network.fromPartial({ id: spec.annotations!.name, spec })),
    }),
    listServices: async () => ({ services: services.map((service) => ({ service })) }),
    listTasks: async () => ({
      tasks: services
        .filter(({ id }) => !down.includes(id))
        .map(({ id }) => Task.fromPartial({ id: `${id}.1`, serviceId: id, status })),
    }),
    getCluster: async () => ({}),
    planStack: async () => DeployStackResponse.fromPartial({ actions: [{ action: "update" }] }),
    async *flows() {
      yield FlowsResponse.fromPartial({ flows: [5_432, 22].map((port) => ({ from, to, port, connections: 1 })) });
    },
  });
  const { out, err } = await tsctl(new FakeCluster(), args.split(" "), { control, files: { "s.yaml": CLOSED } });
  return out + err;
};

describe("advice of policy check", () => {
  it("mentions a missing common network", async () => {
    expect(await run(OPEN, "policy check cron front:80")).to.match(/^allowed.*share no network/s);
    for (const target of ["db:80", "node1:8100"])
      expect(await run(OPEN, `policy check cron ${target}`)).to.match(/^allowed(?!.*share no network)/s);
  });

  it("has no rule for a published port", async () =>
    expect(await run(CLOSED, "policy check outside front:8100"))
      .to.contain("Check blog_front:80")
      .and.not.to.contain("Add"));

  for (const [ends, line] of [
    ["nodes front:80", "denied: nodes -> blog_front 80/tcp"],
    ["cron db:icmp", "denied: blog_cron -> blog_db icmp"],
    ["outside:192.0.2.20 node1:8100", "allowed: 192.0.2.20 -> blog_front 80/tcp"],
    ["outside:[2001:db8::1] front:80", "denied: 2001:db8::1 -> blog_front 80/tcp"],
  ])
    it(`is given for ${ends}`, async () => expect(await run(CLOSED, `policy check ${ends}`)).to.contain(line));
});

describe("a suggestion for a service that was not running", () => {
  const policies = async (more: string): Promise<{ text: string; db: unknown; migrate: unknown }> => {
    const file = OPEN.replace("  db:", `  migrate: { image: i, depends_on: [db], ${more} }\n  db:`);
    const text = (await run(file, "policy suggest --stack blog", ["blog_migrate", "blog_cron"])).split("Observing")[0]!;
    const { services } = parse(text);
    return { text, db: services.db["x-policy"], migrate: services.migrate["x-policy"] };
  };

  it("marks it, audits it, and lets it reach its dependencies", async () => {
    const { text, db, migrate } = await policies("");
    expect(text.match(/\w+(?=: # was not running)/g)).to.deep.equal(["migrate"]);
    const ports = [22, 5_432];
    expect(migrate).to.deep.equal({ mode: "audit", allow_from: [], allow_to: [{ to: "db", ports }] });
    expect(db).to.deep.equal({ allow_from: ["cron", "migrate"].map((from) => ({ from, ports })), allow_to: [] });
  });

  it("does not lift the policy that it has", async () =>
    expect((await policies("x-policy: { allow_to: [{ to: db, ports: [1] }] }")).migrate).to.deep.equal({
      allow_from: [],
      allow_to: [],
    }));
});

describe("advice of stack plan", () => {
  it("names the services that were not running", async () => {
    expect(await run(OPEN, "stack plan -c s.yaml blog", ["blog_front"])).to.contain("were not checked: blog_front\n");
    expect(await run(OPEN, "stack plan -c s.yaml blog")).not.to.contain("Not running");
  });

  it("allows nothing that a test wants denied", async () =>
    expect(await run(OPEN, "stack plan -c s.yaml blog"))
      .to.contain("5432/tcp would be denied, as x-tests expects")
      .and.to.contain("ports: [22]")
      .and.not.to.contain("ports: [5432]"));

  it("allows what a test wants to reach, even without a flow", async () =>
    expect(await run(OPEN, "stack plan -c s.yaml blog")).to.contain(
      "nodes -> blog_front 80/tcp would be denied, but x-tests expects reachable\n  Add `- { from: nodes, ports: [80] }`",
    ));
});
