// Tests that tsctl shows what goes wrong in a task that has not failed.
import { expect } from "chai";
import { eventually, exec, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const LIMIT_MS = 60_000;

describe("faults of tasks that go on", () => {
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const create = (name: string, flags: readonly string[], script: string) =>
    at("service", "create", "-d", "--name", name, ...flags, "localhost/tools:1", "sh", "-c", script);
  const described = (task: string, text: string): Promise<string> =>
    eventually(`the description of ${task} has "${text}"`, LIMIT_MS, () => {
      const description = at("describe", "task", task);
      return description.includes(text) && description;
    });

  before(async () => {
    cluster = await sharedCluster(1);
    const check = [
      "--health-cmd",
      "echo no database; false",
      "--health-interval",
      "1s",
      "--health-start-period",
      "10m",
    ];
    create("unready", check, "sleep 999");
    const script = "tail /dev/zero; sleep 4; until [ -e /tmp/end ]; do sleep 0.1; done; sleep 0.5; exit 3";
    create("hungry", ["--limit-memory", "20m", "--restart-condition", "none"], script);
  });

  it("the OOM kill of a child has an event and a finding, and is not blamed for a later exit", async () => {
    const description = await described("hungry.1", "hungry.1 ran out of memory");
    expect(description).to.match(/oom .*killed a process for lack of memory/);
    expect(description).to.include("tsctl service update --limit-memory 40m hungry");
    exec(cluster, "hungry.1", "touch", "/tmp/end");
    const error = await eventually(
      "it fails",
      LIMIT_MS,
      () => list(cluster, "node1", "service", "ps", "hungry")[0]!.Error || undefined,
    );
    expect(error).to.include("non-zero exit (3)");
  });

  it("a task that starts shows the output of its failing check", async () => {
    const description = await described("unready.1", "starting: the health check fails: no database");
    expect(description).to.match(/health_failing .*no database/);
    const [{ status }] = JSON.parse(at("inspect", "unready.1"));
    expect(status.health.results.at(-1).output).to.equal("no database");
  });
});
