// A manager's machine that reboots, and one whose clock jumps.
import { expect } from "chai";
import { eventually, list, startCluster } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

describe("a machine", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const isRunning = (service: string) => () =>
    list(cluster, "node1", "service", "ps", service).some((t) => t.CurrentState!.startsWith("Running"));

  before(async () => {
    cluster = await startCluster("tswrestart", 81, 1, 1);
    at("service", "create", "--name", "web", "localhost/web:1");
  });
  after(() => cluster?.down());

  it("runs its containers again after a reboot", async () => {
    const startedAt = () => JSON.parse(at("inspect", "web.1"))[0].status.startedAt;
    const before = startedAt();
    // The connection ends with the machine.
    expect(() => cluster.onHost("node1", "sh", "-c", "sync; busybox reboot -f")).to.throw();
    await cluster.startAgent("node1");
    // If the manager starts slowly, the agent restarts the same task.
    await eventually("a new container", 20_000, () => startedAt() > before && isRunning("web")());
  });

  for (const [direction, seconds] of [
    ["forward", 7200],
    ["back", -14_400],
  ] as const)
    it(`stays in its cluster when its clock jumps ${direction}`, async () => {
      const pid = cluster.managerPid("node1");
      cluster.onHost("node1", "sh", "-c", `date -s "@$(($(date +%s) + ${seconds}))"`);
      at("service", "create", "--name", direction, "localhost/web:1");
      await eventually("the service runs", 30_000, isRunning(direction));
      expect(list(cluster, "node1", "node", "ls").map((n) => n.Status)).to.deep.equal(["Ready"]);
      expect(cluster.managerPid("node1")).to.equal(pid);
    });
});
