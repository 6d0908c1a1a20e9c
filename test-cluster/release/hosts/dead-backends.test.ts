// While no manager answers, nodes stop sending connections to dead tasks on their own.
import { expect } from "chai";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

/** With two backends, a dead one would get at least one of these requests in all but one of a million runs. */
const REQUESTS = 20;

describe("backends without managers", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const containersOf = (service: string) => {
    const ids = list(cluster, "node1", "service", "ps", service).map(({ ID }) => ID!);
    return liveContainers(cluster).filter(({ taskId }) => ids.some((id) => taskId.startsWith(id)));
  };
  /** The tasks that answer. Throws if a request fails. `prefix` enters another namespace. */
  const serversAt = (node: string, address: string, prefix: string[] = []): string[] => {
    const urls = Array.from({ length: REQUESTS }, () => `http://${address}/`);
    const [command, ...args] = [...prefix, "curl", "-sSm1", "--fail-early", "-H", "Connection: close", ...urls];
    const lines = cluster
      .onHost(node, command!, ...args)
      .trim()
      .split("\n");
    return [...new Set(lines.map((line) => line.split(" ")[0]!))];
  };
  const published = (node: string, port: number): string[] => serversAt(node, `${cluster.node(node).ipv4}:${port}`);

  before(async () => {
    cluster = await startCluster("tswdead", 192, 4, 1);
  });
  after(() => cluster?.down());

  it("are tasks that run, on nodes that answer", async () => {
    at("network", "create", "--driver", "overlay", "net");
    const create = (name: string, ...flags: string[]) =>
      at("service", "create", "--name", name, "--replicas", "2", ...flags, "localhost/web:1");
    const onNode2 = ["--constraint", "node.hostname==node2"];
    create("local", ...onNode2, "--network", "net", "-p", "8080:80", "--restart-condition", "none");
    create("again", ...onNode2, "-p", "8082:80", "--restart-delay", "15s");
    const others = ["node1", "node4"].flatMap((node) => ["--constraint", `node.hostname!=${node}`]);
    create("spread", ...others, "--replicas-max-per-node", "1", "-p", "8081:80");
    create("once", ...others, "--replicas-max-per-node", "1", "-p", "8083:80", "--restart-condition", "none");
    const [dead, alive] = containersOf("local");
    const [restarted, steady] = containersOf("again");
    const vip = JSON.parse(at("service", "inspect", "local"))[0].vips[0].ipv4.split("/")[0];
    const inside = ["nsenter", `--net=/proc/${alive!.pid}/ns/net`];
    const names = (): string[] =>
      cluster
        .onHost("node2", ...(inside as [string]), "dig", "+short", "@127.0.0.11", "tasks.local")
        .trim()
        .split("\n");
    await eventually("both tasks answer", 5_000, () => serversAt("node2", vip, inside).length === 2);
    expect(names()).to.have.length(2);

    await cluster.kill("node1");
    for (const { pid } of [dead!, restarted!]) process.kill(pid, "SIGKILL");
    await eventually("the dead task has no name", 5_000, () => names().length === 1);
    await eventually("the published port avoids it", 5_000, () => published("node2", 8080).length === 1);
    expect(alive!.taskId).to.include(published("node2", 8080)[0]);
    expect(serversAt("node2", vip, inside)).to.have.length(1);

    await eventually(
      "the task that waits for its restart is left out",
      1_000,
      () => published("node2", 8082).length === 1,
    );
    await eventually("the restarted task is a backend again", 30_000, () => published("node2", 8082).length === 2);
    expect(liveContainers(cluster).map(({ taskId }) => taskId)).to.include.members([restarted!.taskId, steady!.taskId]);

    // node2 pings from its containers. node4 has none.
    cluster.setLink("node3", false);
    for (const node of ["node2", "node4"])
      await eventually(`${node} avoids node3`, 40_000, () => published(node, 8081).length === 1);
    cluster.setLink("node3", true);
    await eventually("node4 uses node3 again", 20_000, () => published("node4", 8081).length === 2);

    await cluster.kill("node3");
    await cluster.boot("node3");
    await cluster.startAgent("node3");
    await eventually(
      "node3 avoids the task that did not survive its reboot",
      10_000,
      () => published("node3", 8083).length === 1,
    );
  });
});
