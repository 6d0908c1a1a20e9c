// Three slow replicas go through the return of a node, an update and a drain at once, under steady requests.
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { type Background, killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startHttpClient } from "#test-cluster/e2e/http-client.ts";
import { fewestStarted, recordedEvents, sampleProcesses } from "#test-cluster/e2e/serving-replicas.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

/** No replica starts while the test keeps the gate closed. So the changes overlap, however slow the machine is. */
const SERVER = `until [ -e /gate/open ]; do sleep 0.2; done; sleep 4; exec /usr/sbin/nginx -e stderr -g "daemon off;"`;

describe("the return of a node, an update and a drain at once", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  let gate: string;
  let client: Awaited<ReturnType<typeof startHttpClient>> | undefined;
  let fewestProcesses: () => number;
  let missing: string;
  let drained: string;
  let update: Background;
  let drain: Background;
  const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const start = (line: string): Background => startTsctl(cluster.node("node1").socket, line.split(" "));
  const tasks = () => list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "web");
  const nodeRow = (name: string) => list(cluster, "node1", "node", "ls").find(({ Hostname }) => Hostname === name)!;

  before(async () => {
    cluster = await startCluster("overlap", 195, 4, 1);
    await cluster.kill("node4");
    await eventually("node4 is down", 40_000, () => nodeRow("node4").Status!.startsWith("Down"));
    const folder = join(cluster.layout.dir, "gate");
    mkdirSync(folder);
    gate = join(folder, "open");
    writeFileSync(gate, "");
    const flags = [
      "--replicas 3 --publish 8080:80 --constraint node.role==worker --update-order stop-first",
      `--mount type=bind,source=${folder},target=/gate,readonly --health-interval 1s --health-start-period 5m --health-start-interval 500ms`,
    ];
    at(
      `service create --name web ${flags.join(" ")} --health-cmd`,
      "wget -qO /dev/null http://127.0.0.1/",
      "localhost/web:1",
      "sh",
      "-c",
      SERVER,
    );
    const { netns, ipv4 } = cluster.node("node1");
    client = await startHttpClient(`/run/netns/${netns}`, ipv4, 8080, 40);
    fewestProcesses = sampleProcesses(cluster, "nginx");
  });
  after(async () => {
    killBackground();
    fewestProcesses?.();
    await client?.stop();
    await cluster?.down();
  });

  it("begins the update and the drain while a replica moves to the node that has returned", async () => {
    rmSync(gate);
    await cluster.startAgent("node4");
    await eventually("a replica moves", 40_000, () => tasks().some(({ Node }) => Node === "node4"));
    expect(tasks(), "it stays until its replacement runs").to.have.length(4);
    update = start("service update --image localhost/web:2 web");
    const updated = () => tasks().find(({ Image }) => Image === "localhost/web:2")?.Name;
    missing = await eventually("the update has begun", 10_000, updated);
    // The update comes to this replica last.
    drained = tasks().findLast(({ Name }) => Name !== missing)!.Node!;
    drain = start(`node update --availability drain --wait ${drained}`);
    await drain.printed(/leaves? node/);
  });

  it("names the missing replica in the command and in status, which finds nothing wrong", async () => {
    await drain.printed(new RegExp(`the drain waits for ${missing}, which does not serve. It goes on anyway in`));
    const status = start("status");
    expect(await status.exit, status.text()).to.equal(0);
    expect(status.text()).to.include(`The drain of ${drained} waits for ${missing}`);
    expect([update.child.exitCode, drain.child.exitCode]).to.eql([null, null]);
  });

  it("completes all changes", async () => {
    writeFileSync(gate, "");
    for (const command of [update, drain]) expect(await command.exit, command.text()).to.equal(0);
    expect(tasks().map(({ Image }) => Image)).to.eql(Array(3).fill("localhost/web:2"));
    expect(tasks().map(({ Node }) => Node))
      .to.include("node4")
      .and.not.include(drained);
  });

  it("lets another drain wait for a replica that an update has stopped", async () => {
    at(`node update --availability active ${drained}`);
    rmSync(gate);
    const next = start("service update --image localhost/web:1 web");
    const stopped = await eventually("the update has stopped a replica", 10_000, () =>
      tasks().find(({ Image, Node }) => Image === "localhost/web:1" && Node),
    );
    const other = tasks().findLast(({ Node }) => Node !== stopped.Node)!;
    const waiting = start(`node update --availability drain --wait ${other.Node}`);
    await waiting.printed(new RegExp(`the drain waits for ${stopped.Name}`)).finally(() => writeFileSync(gate, ""));
    for (const command of [next, waiting]) expect(await command.exit, command.text()).to.equal(0);
  });

  it("has always had two replicas that serve", () => {
    const fewest = { processes: fewestProcesses(), tasks: fewestStarted(recordedEvents(cluster), "web", 3) };
    expect(fewest).to.eql({ processes: 2, tasks: 2 });
  });

  it("has answered every request", async () => {
    const { failed, servers } = await client!.stop();
    expect(failed).to.eql([]);
    expect(servers.length, "old and new tasks have answered").to.be.above(3);
  });

  it("says why each task was created and stopped", () => {
    const events = recordedEvents(cluster).filter(({ kind }) => kind!.startsWith("task"));
    expect(events.map(({ stopReasonCode }) => stopReasonCode)).to.include.members(["update", "drain"]);
    expect(events.map(({ createReasonCode }) => createReasonCode)).to.include("respread");
    expect(events.filter(({ createReason }) => !createReason)).to.eql([]);
    const { id, node } = events.findLast(({ stopReasonCode }) => stopReasonCode === "drain")!;
    expect(at(`describe task ${id}`)).to.match(new RegExp(`Stopped because: +${node} was drained`));
    expect(at("describe service web")).to.include("created because the service was updated");
  });
});
