import { expect } from "chai";
import { succeeds } from "#base/attempt.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { Reconciler } from "#net/exec/reconciler.ts";
import { scratchHost } from "#net/exec/testing/scratch-host.ts";
import { hostEndName } from "#net/model/ifname.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { desiredNetworks } from "#node-agent/network/desired/desired-networks.ts";
import { Workload } from "#proto/gen/policy.ts";
import { Network, Task, TaskState } from "#proto/gen/types.ts";
import { Enforcer } from "./enforcer.ts";

const ADDRESS = "172.20.0.2";
const LINK = hostEndName("c-t1", "eth0");
const self = { nodeId: "n1", vtep: "192.0.2.1", ownVtep: "192.0.2.1", labels: {}, managers: [], dataPathPort: 4789 };
const subnets = [{ subnet: "172.20.0.0/24", gateway: "172.20.0.1" }];
const attachments = [{ networkId: "net", ipv4: `${ADDRESS}/24`, mac: "02:42:00:00:00:01" }];
const task = Task.fromPartial({ id: "t1", serviceId: "db", desiredState: TaskState.TASK_RUNNING, attachments });
const PLAIN = {
  ...emptyView,
  tasks: new Map([["t1", task]]),
  networks: new Map([["net", Network.fromPartial({ id: "net", spec: { driver: "bridge" }, subnets })]]),
};
const allowing = (peer) => ({
  ...PLAIN,
  guarded: new Map([["net", { networkId: "net" }]]),
  workloads: new Map([["db", Workload.fromPartial({ id: "db", policy: { allowFrom: { rules: [{ peer }] } } })]]),
});

describe("the enforcer of policies", () => {
  const inputs = { view: PLAIN, self, tasks: PLAIN.tasks };
  let scratch: ReturnType<typeof scratchHost>;
  let reconciler: Reconciler;
  let enforcer: Enforcer;
  let onDisturbed = (_) => {};

  const restart = (obstacle = "") => {
    enforcer?.stop();
    const options = { inputs, obstacle, lan: { of: () => [] }, clock: realClock, logger: silentLogger };
    enforcer = new Enforcer(reconciler, { ...scratch.place, ...options });
  };
  const desired = () => desiredNetworks(PLAIN, self, new Set(["t1"]));
  const apply = async (view) => {
    inputs.view = view;
    return (await enforcer.apply(desired())).errors;
  };
  const ping = (seconds) => succeeds(() => scratch.netns.exec("ping", "-c1", `-W${seconds}`, ADDRESS));
  const expectOpen = () => expect(ping(10), "answers").to.equal(true);
  const expectClosed = () => expect(ping(0.05), "answers").to.equal(false);
  const filters = () =>
    ["ingress", "egress"].map((hook) => scratch.netns.exec("tc", "filter", "show", "dev", LINK, hook)).join("");

  beforeEach(() => {
    scratch = scratchHost();
    reconciler = new Reconciler(scratch.place, { onDisturbed: (namespaces) => onDisturbed(namespaces) });
    restart();
  });
  afterEach(async () => {
    await enforcer.teardown();
    enforcer.stop();
    reconciler.close();
    scratch.remove();
  });

  it("keeps a new link closed until it is guarded, also one that a repair creates", async () => {
    const applying = apply(allowing("nodes"));
    expectClosed();
    expect(await applying).to.eql([]);
    expectOpen();
    scratch.netns.exec("ip", "link", "del", LINK);
    const repairing = enforcer.repair(desired());
    expectClosed();
    await repairing;
    expectOpen();
  });

  it("has filters only while there is a policy, also over restarts", async () => {
    await apply(PLAIN);
    expect(scratch.netns.exec("tc", "qdisc", "show")).not.to.include("clsact");
    for (const between of [() => {}, restart]) {
      await apply(allowing("api"));
      between();
      expectClosed();
      await apply(PLAIN);
      expect(filters()).to.equal("");
    }
    expectOpen();
  });

  it("keeps the policy of a task that has left the view, and without a view", async () => {
    const removed = { ...PLAIN, tasks: new Map() };
    await apply(allowing("api"));
    await apply(removed);
    restart();
    await apply(emptyView);
    await apply(removed);
    expectClosed();
  });

  it("notices, reports and repairs deleted filters and rules", async () => {
    await apply(allowing("api"));
    const kinds = (differences) => differences.map(({ kind, object }) => `${kind} ${object}`);
    for (const [damage, ...lost] of [
      [`qdisc del dev ${LINK} clsact`, `link stamp filter of ${LINK}`, "policy eth0"],
      [`filter del dev ${LINK} egress`, "policy eth0"],
    ]) {
      const noticed = new Promise((resolve) => (onDisturbed = resolve));
      scratch.netns.exec("tc", ...damage.split(" "));
      const namespaces = new Set(await noticed);
      expect(kinds((await enforcer.inspect(desired(), false)).differences)).to.eql(lost);
      expect(kinds((await enforcer.repair(desired(), namespaces)).drift)).to.eql(lost);
      expectClosed();
    }
    enforcer.kernel().update({ isComplete: true });
    expect(kinds((await enforcer.repair(desired())).drift)).to.eql(["policy eBPF maps"]);
    expect((await enforcer.repair(desired())).drift).to.eql([]);
  });

  it("stamps frames itself, unless an egress limit needs the later filters", async () => {
    await apply(allowing("nodes"));
    scratch.netns.exec("sh", "-c", `tc filter add dev ${LINK} ingress prio 9 protocol ip bpf da bytecode '1,6 0 0 2'`);
    expectOpen();
    await enforcer.apply({ ...desired(), containers: [{ ...desired().containers[0], egressBits: 8e6 }] });
    expectClosed();
  });

  it("fails a task whose policy the kernel can't enforce", async () => {
    restart("no eBPF");
    const [error] = await apply(allowing("nodes"));
    expect(error).to.include({ namespace: "c-t1", reason: "no eBPF" });
    expectClosed();
  });
});
