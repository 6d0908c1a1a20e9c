// An address moves between this host and its neighbour, while a container sends datagrams to it from one socket.
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { Network, PortMode, PortProtocol, Task } from "#proto/gen/types.ts";

const VTEP = "192.0.2.1";
const MOVING = "192.0.2.50";
/** Marks the cluster's own floating addresses (net/codec/address-message.ts). */
const FLOATING = ["metric", String(0x7473_666c)];

/** Prints a line when it listens, and answers with its first argument. */
const SERVER = `const s = dgram.createSocket("udp4", (_, from) => s.send(process.argv[1], from.port, from.address));
s.bind(7000, () => console.log("ready"));`;
/** Prints each answer. */
const CLIENT = `const s = dgram.createSocket("udp4", (answer) => console.log(String(answer)));
setInterval(() => s.send("?", 7000, "${MOVING}"), 50);`;

const network = Network.fromPartial({
  id: "n",
  spec: { driver: "bridge" },
  subnets: [{ subnet: "172.20.1.0/24", gateway: "172.20.1.1" }],
});
const taskOf = (id: string, n: number, ports: Partial<Task["ports"][number]>[] = []): Task =>
  Task.fromPartial({
    id,
    ports,
    attachments: [{ networkId: "n", ipv4: `172.20.1.${n}/24`, mac: `02:42:00:00:00:0${n}` }],
  });
const port = { published: 7000, target: 7000, protocol: PortProtocol.UDP, mode: PortMode.HOST };
const tasks = [taskOf("client", 2), taskOf("server", 3, [port])];

describe("a UDP flow of a container", () => {
  let scratch: ScratchHost;
  let neighbour: ScratchNetns;
  let host: HostReconciler;
  const children: ChildProcessWithoutNullStreams[] = [];

  before(async () => {
    scratch = scratchHost();
    neighbour = scratchNetns();
    scratch.netns.ip(..."link add uplink up type veth peer eth0 netns".split(" "), neighbour.name);
    scratch.netns.ip("addr", "add", `${VTEP}/24`, "dev", "uplink");
    neighbour.ip("link", "set", "eth0", "up");
    neighbour.ip("addr", "add", `${MOVING}/24`, "dev", "eth0");
    host = startHostReconciler({
      ...scratch.place,
      pidOf: () => 0,
      lan: { of: () => [], planFor: () => undefined, problems: () => [] },
      logger: silentLogger,
      supervisor: createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
      onChange: () => {},
      canEncrypt: false,
    });
    // Its repairs of everything would delete the flows too, once a minute.
    host.doctor.stop();
    host.inputs.self = { ...host.inputs.self, nodeId: "n1", vtep: VTEP, ownVtep: VTEP };
    host.inputs.view = { ...emptyView, networks: new Map([["n", network]]) };
    for (const task of tasks) host.inputs.tasks.set(task.id, task);
    for (const task of tasks) await host.applyFor(task);
    children.push(scratch.spawn("c-server", process.execPath, "-e", SERVER, "host"));
    children.push(spawn("nsenter", [`--net=${neighbour.path}`, process.execPath, "-e", SERVER, "neighbour"]));
    await Promise.all(children.map(({ stdout }) => once(stdout, "data")));
  });
  after(async () => {
    for (const child of children) child.kill("SIGKILL");
    await host.removeAll();
    await host.stop();
    neighbour.remove();
    scratch.remove();
  });

  for (const [kind, marks] of [
    ["a floating address", FLOATING],
    ["an address of another program", []],
  ] as const)
    it(`follows ${kind} to the host and back`, async () => {
      const client = scratch.spawn("c-client", process.execPath, "-e", CLIENT);
      children.push(client);
      const answers = createInterface(client.stdout);
      const answerFrom = (server: string): Promise<void> =>
        new Promise((resolve) => answers.on("line", (answer) => answer === server && resolve()));
      await answerFrom("neighbour");
      scratch.netns.ip("addr", "add", `${MOVING}/32`, "dev", "uplink", ...marks);
      await answerFrom("host");
      scratch.netns.ip("addr", "del", `${MOVING}/32`, "dev", "uplink");
      await answerFrom("neighbour");
    });
});
