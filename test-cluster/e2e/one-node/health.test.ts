// Tests health checks and hooks of real services: who gets connections, when a task is replaced, and when an update
// continues.
import { expect } from "chai";
import { eventually, exec, list, type Row, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const LIMIT_MS = 60_000;
const REQUESTS = 20;
/** A container is healthy when it has this file. */
const MARK = "/run/ready";

describe("health checks", () => {
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  /** The tasks that should run, by slot. */
  const tasks = (): Row[] =>
    list(cluster, "node1", "service", "ps", "--no-trunc", "--filter", "desired-state=running", "web");
  const task = (slot: number): Row => tasks().find(({ Name }) => Name === `web.${slot}`)!;
  const reaches = (slot: number, state: RegExp): Promise<Row> =>
    eventually(`web.${slot} is ${state}`, LIMIT_MS, () => state.test(task(slot)?.CurrentState ?? "") && task(slot));
  const mark = ({ ID }: Row, command: "touch" | "rm") => exec(cluster, ID!, command, MARK);
  /** The tasks that answer requests to the service. Their ids are the hostnames. */
  const servers = (): string[] => {
    const script = `for i in $(seq ${REQUESTS}); do curl -sS --max-time 5 http://web/ || echo failed; done`;
    const lines = exec(cluster, "client", "sh", "-c", script).trim().split("\n");
    return [...new Set(lines.map((line) => line.split(" ")[0]!))].sort();
  };
  /** Nodes learn of a task's health some moments after the managers. */
  const getsAll = ({ ID }: Row) =>
    eventually("the healthy task gets all connections", LIMIT_MS, () => servers().join() === ID!.slice(0, 12));

  before(async () => {
    cluster = await sharedCluster(1);
    at("network", "create", "--attachable", "back");
    at("run", "-d", "--name", "client", "--network", "back", "localhost/tools:1");
  });

  it("only healthy tasks get connections", async () => {
    const check = ["--health-cmd", `test -e ${MARK} || { echo not ready; false; }`, "--health-interval", "300ms"];
    const start = ["--health-start-period", "5m", "--health-retries", "2", "--restart-delay", "0s"];
    at(
      "service",
      "create",
      "-d",
      "--name",
      "web",
      "--network",
      "back",
      "--replicas",
      "2",
      ...check,
      ...start,
      "localhost/web:1",
    );
    await reaches(2, /^Starting .* \(health: starting\)$/);
    mark(await reaches(1, /^Starting .* \(health: starting\)$/), "touch");
    const healthy = await reaches(1, /^Running .* \(healthy\)$/);
    await getsAll(healthy);
    expect(task(2).CurrentState).to.match(/^Starting/);
    mark(task(2), "touch");
    await reaches(2, /^Running/);
  });

  it("an unhealthy task is replaced", async () => {
    const sick = task(1);
    mark(sick, "rm");
    const next = await eventually("web.1 is replaced", LIMIT_MS, () => task(1)?.ID !== sick.ID && task(1));
    const [{ status }] = JSON.parse(at("inspect", sick.ID!));
    expect(status).to.deep.include({ state: "failed", error: "task: unhealthy container: not ready" });
    expect(status.health.state).to.equal("unhealthy");
    await getsAll(task(2));
    await reaches(1, /^Starting/);
    mark(next, "touch");
    await reaches(1, /^Running/);
  });

  it("an update waits until the new task is healthy", async () => {
    const old = tasks();
    at("service", "update", "-d", "--env-add", "NEW=1", "web");
    const isOld = (slot: number): boolean => old.some(({ ID }) => ID === task(slot)?.ID);
    const first = await eventually("one task is replaced", LIMIT_MS, () => [1, 2].find((slot) => !isOld(slot)));
    const waiting = await reaches(first, /^Starting .* \(health: starting\)$/);
    expect(isOld(3 - first)).to.equal(true);
    await getsAll(task(3 - first));
    mark(waiting, "touch");
    await eventually("the other task is replaced", LIMIT_MS, () => !isOld(3 - first));
  });

  it("hooks run after the start and before a stop, and a failed one ends the task", async () => {
    // The output of the container's first process is its log.
    const log = (text: string): string => `sh -c 'echo ${text} >/proc/1/fd/1'`;
    const hooks = ["--post-start", log("hello"), "--pre-stop", log("bye")];
    at("service", "create", "-q", "--name", "polite", ...hooks, "localhost/tools:1");
    expect(at("service", "logs", "--raw", "polite")).to.equal("hello\n");
    at("service", "update", "-q", "--post-start-rm", log("hello"), "polite");
    expect(at("service", "logs", "--raw", "polite")).to.equal("hello\nbye\n");
    const failing = ["--post-start", "sh -c 'echo no database; exit 3'", "--restart-condition", "none"];
    at("service", "create", "-d", "--name", "broken", ...failing, "localhost/tools:1");
    const failed = () => list(cluster, "node1", "service", "ps", "--no-trunc", "broken")[0];
    await eventually("the task has failed", LIMIT_MS, () => /^Failed/.test(failed()?.CurrentState ?? ""));
    expect(failed()!.Error).to.contain("post_start[0] failed with exit code 3: no database");
    const shown = refused(cluster, "node1", "run", "--rm", "--post-start", "false", "localhost/tools:1");
    expect(shown).to.contain("post_start[0] failed with exit code 1");
  });

  it("a standalone container shows its health and runs on", async () => {
    at("run", "-d", "--name", "sick", "--health-cmd", "false", "--health-interval", "200ms", "localhost/tools:1");
    const row = () => list(cluster, "node1", "ps", "--filter", "name=sick")[0];
    await eventually("it is unhealthy", LIMIT_MS, () => /^Up .* \(unhealthy\)$/.test(row()?.Status ?? ""));
  });
});
