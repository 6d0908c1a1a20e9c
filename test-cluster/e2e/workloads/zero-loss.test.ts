// Checks that no request is lost while tasks are replaced. Clients open HTTP connections through a virtual IP and a
// published port during updates and drains. A UDP client, which has no connections, must move to another backend when
// its own is removed. A connection that is in use must outlive an update, in every form of service.
import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { startBusyConnection } from "#test-cluster/e2e/busy-connection.ts";
import { eventually, list, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type HttpResult, startHttpClient } from "#test-cluster/e2e/http-client.ts";
import { startUdpClient, startUdpServer } from "#test-cluster/e2e/workloads/udp.ts";
import { findCluster, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { type LiveContainer, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswzero";
const MARKS = [NAME];
const UPDATES = repetitions(20);
const PUBLISHED = 8080;
/**
 * The pause between two requests of a loop. At full speed, the clients would take the CPU time that the cluster needs
 * to replace tasks.
 */
const PAUSE_MS = 5;

type Form = {
  readonly network: "no network" | "net" | "bridge";
  readonly port: "ingress" | "host" | "none";
  readonly endpoint: "vip" | "dnsrr";
  readonly mode: "replicated" | "global";
};

/** Whether the form is valid, and clients of other nodes can reach it. */
const isReachable = ({ network, port, endpoint }: Form): boolean =>
  port === "none" ? network === "net" : port === "host" || endpoint === "vip";

const ALL_FORMS: readonly Form[] = (["no network", "net", "bridge"] as const)
  .flatMap((network) => (["ingress", "host", "none"] as const).map((port) => ({ network, port })))
  .flatMap((form) => (["vip", "dnsrr"] as const).map((endpoint) => ({ ...form, endpoint })))
  .flatMap((form) => (["replicated", "global"] as const).map((mode) => ({ ...form, mode })))
  .filter(isReachable);
const FORMS = process.env.THOROUGH === "1" ? ALL_FORMS : ALL_FORMS.slice(0, 1);

/** The flags for a service with tasks on node2 and node3. A port in mode host is in use until its task has ended. */
const flagsOf = ({ network, port, endpoint, mode }: Form, published: number): string[] => [
  ...(network === "no network" ? [] : ["--network", network]),
  ...(port === "none" ? [] : ["--publish", `published=${published},target=80,mode=${port}`]),
  ...(mode === "global" ? ["--mode", "global"] : ["--replicas", "2"]),
  ...["--endpoint-mode", endpoint, "--constraint", "node.hostname!=node1", "--drain-timeout", "5m"],
  ...["--update-order", port === "host" ? "stop-first" : "start-first"],
  ...["--update-parallelism", "0", "--update-monitor", "1ms"],
];

describe("zero loss", () => {
  let cluster: TestCluster;
  let clean: Footprint;
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const container = (service: string): LiveContainer => {
    const [task] = list(cluster, "node1", "service", "ps", service).filter((t) => t.DesiredState === "Running");
    return liveContainers(cluster).find((c) => c.taskId.startsWith(task!.ID!))!;
  };
  const vip = (service: string): string =>
    JSON.parse(at("node1", "service", "inspect", service))[0].vips[0].ipv4.split("/")[0];

  /** The first address that the name has for the client. */
  const addressOf = (name: string): Promise<string> =>
    eventually(
      `${name} has an address`,
      5_000,
      () => /^[\d.]+$/m.exec(at("node1", "exec", "client.1", "dig", "+short", name))?.[0],
    );

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint(MARKS);
    cluster = await startCluster(NAME, 65, 3, 1);
    at("node1", "network", "create", "--driver", "overlay", "net");
    const web = ["--replicas", "3", "--update-order", "start-first", "--update-monitor", "1ms", "localhost/web:1"];
    at("node1", "service", "create", "--name", "web", "--network", "net", "--publish", `${PUBLISHED}:80`, ...web);
    const client = ["--constraint", "node.hostname==node1", "localhost/tools:1"];
    at("node1", "service", "create", "--name", "client", "--network", "net", ...client);
  });
  after(async () => {
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  const updated = (service = "web") =>
    eventually("the update is complete", 20_000, () =>
      /"state": "completed"/.test(at("node1", "service", "inspect", service)),
    );
  /** Waits until three tasks run, none of them on `node`, and all old tasks have stopped. */
  const leftNode = (node: string) =>
    eventually(`no task on ${node}`, 20_000, () => {
      const live = list(cluster, "node1", "service", "ps", "web").filter((t) => /^Running/.test(t.CurrentState!));
      return live.length === 3 && live.every((t) => t.DesiredState === "Running" && t.Node !== node);
    });

  it("loses no request during rolling updates and drains with start-first order", async function () {
    // Each update and drain has a limit of its own, and their sum exceeds that of a test.
    this.timeout((UPDATES + 4) * 40_000);
    const address = vip("web");
    const inside = `/proc/${container("client").pid}/ns/net`;
    const { ipv4 } = cluster.node("node1");
    const outside = `/run/netns/${cluster.node("node2").netns}`;
    const clients = [
      await startHttpClient(inside, address, 80, PAUSE_MS),
      await startHttpClient(outside, ipv4, PUBLISHED, PAUSE_MS),
    ];
    const results: HttpResult[] = [];
    try {
      for (let i = 0; i < UPDATES; i++) {
        at("node1", "service", "update", "--detach", "--force", "--update-parallelism", String(1 + (i % 3)), "web");
        await updated();
      }
      for (const node of ["node3", "node2", "node3", "node2"]) {
        at("node1", "node", "update", "--availability", "drain", node);
        await leftNode(node);
        at("node1", "node", "update", "--availability", "active", node);
      }
    } finally {
      for (const client of clients) results.push(await client.stop());
    }
    for (const { servers, failed } of results) {
      expect(failed).to.deep.equal([]);
      expect(servers.length).to.be.greaterThan(UPDATES);
    }
  });

  for (const [i, form] of FORMS.entries()) {
    const { network, port, endpoint, mode } = form;
    it(`keeps a busy connection during an update: ${network}, port ${port}, ${endpoint}, ${mode}`, async () => {
      const [name, published] = [`form${i}`, PUBLISHED + 1 + i];
      at("node1", "service", "create", "--name", name, ...flagsOf(form, published), "localhost/web:1");
      const target: [string, string, number] =
        port === "none"
          ? [`/proc/${container("client").pid}/ns/net`, await addressOf(name), 80]
          : [`/run/netns/${cluster.node("node1").netns}`, cluster.node("node2").ipv4, published];
      const busy = await startBusyConnection(...target);
      // In the other forms, the address belongs to one task and goes with it.
      const isBalanced = port === "ingress" || (port === "none" && endpoint === "vip");
      let client: Awaited<ReturnType<typeof startHttpClient>> | undefined;
      let result: HttpResult | undefined;
      try {
        if (isBalanced) client = await startHttpClient(...target, PAUSE_MS);
        at("node1", "service", "update", "--detach", "--force", name);
        await eventually(
          "the task is draining",
          20_000,
          () => !busy.isOpen() || JSON.parse(at("node1", "inspect", busy.server))[0].status.message === "draining",
        );
        const before = busy.answers();
        await eventually("more answers", 5_000, () => !busy.isOpen() || busy.answers() > before + 5);
        expect(busy.isOpen(), "the connection is open").to.equal(true);
        busy.stop();
        await updated(name);
      } finally {
        busy.stop();
        result = await client?.stop();
        at("node1", "service", "rm", name);
      }
      if (isBalanced) expect(result?.failed).to.deep.equal([]);
    });
  }

  it("moves a UDP client to another backend when its own is removed", async () => {
    // One task on node2 and one on node3. A drained node's task has no other place.
    const placement = [
      "--constraint",
      "node.hostname!=node1",
      "--replicas-max-per-node",
      "1",
      "--replicas",
      "2",
      "--detach",
    ];
    at("node1", "service", "create", "--name", "echo", "--network", "net", ...placement, "localhost/tools:1");
    const tasks = await eventually("two servers", 20_000, () => {
      const all = list(cluster, "node1", "service", "ps", "echo");
      return all.length === 2 && all.every((t) => /^Running/.test(t.CurrentState!)) && all;
    });
    const live = liveContainers(cluster);
    const servers = tasks.map((task) => startUdpServer(live.find((c) => c.taskId.startsWith(task.ID!))!, task.Node!));
    const client = await startUdpClient(container("client"), vip("echo"));
    try {
      const first = client.last().from;
      at("node1", "node", "update", "--availability", "drain", first);
      const { from } = await eventually(
        "another backend answers",
        10_000,
        () => client.last().from !== first && client.last(),
      );
      expect(["node2", "node3"].filter((node) => node !== first)).to.deep.equal([from]);
      at("node1", "node", "update", "--availability", "active", first);
    } finally {
      client.stop();
      for (const server of servers) server.kill("SIGKILL");
    }
  });
});
