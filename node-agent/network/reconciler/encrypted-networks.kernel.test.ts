// The networking components of two agents with a task each on an encrypted network. They get node views as from a
// manager. Without ESP in the kernel (see `make verify-release`), the agents must refuse the tasks.
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { applyAssignments, emptyView } from "#node-agent/cluster/session/view.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { type Assignment, Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";
import { Network, PortConfig, PortMode, Task, TaskState } from "#proto/gen/types.ts";

const SIDES = [0, 1] as const;
type Side = (typeof SIDES)[number];
const VTEPS = ["192.0.2.1", "192.0.2.2"] as const;

const network = Network.fromPartial({
  id: "net",
  spec: { annotations: { name: "secure" }, driver: "overlay", options: { encrypted: "aes-gcm-128" }, internal: true },
  subnets: [{ subnet: "10.1.0.0/24", gateway: "10.1.0.1" }],
  vni: 4097,
});
const ingress = Network.fromPartial({
  id: "in",
  spec: { annotations: { name: "ingress" }, driver: "overlay", options: { encrypted: "aes-gcm-128" }, ingress: true },
  subnets: [{ subnet: "10.2.0.0/24", gateway: "10.2.0.1" }],
  vni: 4098,
});
const published = PortConfig.fromPartial({ mode: PortMode.INGRESS, target: 80, published: 8080 });
const tasks = SIDES.map((side) =>
  Task.fromPartial({
    id: `t${side}`,
    name: `web.${side + 1}`,
    nodeId: `n${side}`,
    desiredState: TaskState.TASK_RUNNING,
    attachments: [
      { networkId: "net", ipv4: `10.1.0.${side + 2}/24`, mac: `02:42:0a:01:00:0${side + 2}` },
      { networkId: "in", ipv4: `10.2.0.${side + 2}/24`, mac: `02:42:0a:02:00:0${side + 2}` },
    ],
  }),
);

describe("encrypted networks of agents", function () {
  this.timeout(600_000);
  const canEncrypt = probeCapabilities().esp === "";
  const hosts: (ScratchHost & { readonly agent: HostReconciler })[] = [];
  let segment: ScratchNetns;

  const item = (key: string, value: Assignment["item"]): Assignment => ({ key, item: value });
  /** As control-plane/nodes/view creates it. */
  const viewOf = (side: Side) => {
    const put = [
      item("encryption", { $case: "encryption", value: { clusterId: "c", active: 1, next: 0, former: 0 } }),
      item(`task/t${side}`, { $case: "task", value: tasks[side]! }),
    ];
    const networks = [network, ingress].map((value, i) => {
      const onNetwork = SIDES.flatMap((n) => {
        const [vtep, ipv4] = [VTEPS[n], tasks[n]!.attachments[i]!.ipv4.split("/")[0]!];
        const peer = { nodeId: `n${n}`, vtep, keys: hosts[n]!.agent.encryption.published() };
        // Only the second task accepts connections to the published port.
        const serviceId = value === ingress && n === 1 ? "web" : "";
        return [
          { item: { $case: "endpoint" as const, value: { taskId: `t${n}`, vtep, ipv4, serviceId } } },
          { item: { $case: "peer" as const, value: peer } },
        ];
      });
      const members = SIDES.map((n) => {
        const member = { nodeId: `n${n}`, vtep: VTEPS[n], ipv4: `10.2.0.${n + 10}` };
        return { item: { $case: "endpoint" as const, value: member } };
      });
      const publish = { item: { $case: "publish" as const, value: { serviceId: "web", ports: [published] } } };
      const put = [{ item: { $case: "network" as const, value } }, ...onNetwork];
      return { networkId: value.id, complete: true, put: value === ingress ? [...put, ...members, publish] : put };
    });
    const message = { kind: Assignments_Kind.COMPLETE, sequence: 1, put, networks };
    return applyAssignments(emptyView, Assignments.fromPartial(message));
  };
  const update = async (): Promise<void> => {
    for (const side of SIDES) hosts[side]!.agent.inputs.view = viewOf(side);
    for (const { agent } of hosts) await agent.apply();
  };
  const ping = (): boolean =>
    / 2 received/.test(hosts[0]!.inside("c-t0", "sh", "-c", "ping -c2 -i0.2 -W2 -n 10.1.0.3 || true"));

  before(async () => {
    segment = scratchNetns();
    segment.exec("ip", "link", "add", "segment", "type", "bridge");
    segment.exec("ip", "link", "set", "segment", "up");
    for (const side of SIDES) {
      const host = scratchHost();
      const peer = ["type", "veth", "peer", "name", "uplink", "netns", host.netns.name];
      segment.exec("ip", "link", "add", `p${side}`, "master", "segment", ...peer);
      segment.exec("ip", "link", "set", `p${side}`, "up");
      host.netns.exec("ip", "addr", "add", `${VTEPS[side]}/24`, "dev", "uplink");
      host.netns.exec("ip", "link", "set", "uplink", "up");
      const agent = startHostReconciler({
        ...host.place,
        pidOf: () => 0,
        lan: { of: () => [], planFor: () => undefined, problems: () => [] },
        logger: silentLogger,
        supervisor: createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
        canEncrypt,
        onChange: () => {},
      });
      agent.inputs.self = { ...agent.inputs.self, nodeId: `n${side}`, vtep: VTEPS[side], ownVtep: VTEPS[side] };
      agent.encryption.setSelf(agent.inputs.self);
      agent.inputs.tasks.set(`t${side}`, tasks[side]!);
      agent.encryption.follow({ clusterId: "c", active: 1, next: 0, former: 0 });
      hosts.push({ ...host, agent });
    }
    await update();
  });
  after(async () => {
    for (const { agent, remove } of hosts) {
      agent.doctor.stop();
      await agent.removeAll();
      await agent.stop();
      remove();
    }
    segment.remove();
  });

  if (!canEncrypt)
    it("are closed, because nobody has keys", () => {
      expect(hosts.map(({ agent }) => agent.encryption.published())).to.deep.equal([[], []]);
      expect(ping()).to.equal(false);
      expect(hosts[0]!.netns.exec("ip", "xfrm", "policy"))
        .to.contain("dport 4790")
        .and.contain("action block");
    });
  else {
    it("connect their tasks, and show what they have exchanged", async () => {
      expect(ping()).to.equal(true);
      const { findings, encrypted = [] } = await hosts[0]!.agent.doctor.examine({ repair: false });
      expect(findings).to.deep.equal([]);
      expect(encrypted).to.have.length(1);
      expect(encrypted[0]).to.include({
        nodeId: "n1",
        vtep: VTEPS[1],
        cipher: "aes-gcm-128",
        hasKey: true,
        rejected: 0,
      });
      expect(encrypted[0]!.sentBytes).to.be.greaterThan(100);
      expect(encrypted[0]!.receivedBytes).to.be.greaterThan(100);
    });

    it("encrypt what they forward to published ports", async () => {
      const server = hosts[1]!.spawn("c-t1", "busybox", "httpd", "-f", "-p", "80", "-h", "/etc");
      const sent = async (): Promise<number> => {
        const { encrypted = [] } = await hosts[0]!.agent.doctor.examine({ repair: false });
        return encrypted[0]!.sentBytes;
      };
      const before = await sent();
      // The namespace of the ingress network forwards connections to the other node's task.
      const curl = [
        "curl",
        "--interface",
        "10.2.0.10",
        "--silent",
        "--connect-timeout",
        "5",
        "--retry",
        "2",
        "--retry-connrefused",
      ] as const;
      expect(hosts[0]!.inside("o-4098", ...curl, "http://10.2.0.3/passwd")).to.contain("root:");
      expect(await sent()).to.be.greaterThan(before + 200);
      server.kill();
    });

    it("connect their tasks again after a node was taken for lost", async () => {
      // Peers drop packets with numbers that they have seen, so the numbers must not begin again.
      for (let i = 0; i < 5; i++) expect(ping()).to.equal(true);
      const { agent } = hosts[0]!;
      const remove = ["peer/net/n1", "endpoint/net/t1", "peer/in/n1", "endpoint/in/t1", "endpoint/in/n1"];
      const kind = Assignments_Kind.INCREMENTAL;
      const change = Assignments.fromPartial({ kind, appliesTo: 1, sequence: 2, remove });
      agent.inputs.view = applyAssignments(agent.inputs.view, change);
      await agent.apply();
      expect(ping()).to.equal(false);
      await update();
      expect(ping()).to.equal(true);
    });

    it("get new keys by themselves when others have deleted the IPsec states", async () => {
      const keys = () => hosts[0]!.agent.encryption.published()[0]!.publicKey.toString("hex");
      const before = keys();
      hosts[0]!.netns.exec("ip", "xfrm", "state", "flush");
      while (keys() === before) await delay(50);
      // The managers send the new public key to the other node.
      await update();
      expect(ping()).to.equal(true);
    });
  }
});
