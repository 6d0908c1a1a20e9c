// Measures whether a published port gets slower with the number of nodes. Each mesh has two
// real hosts: one accepts the connections, and one has the task. The other members exist only in their tables.
// Usage, as root: node bench/mesh.ts [rounds = 200]
import { netnsPathOf } from "#net/exec/kernel.ts";
import { Reconciler } from "#net/exec/reconciler.ts";
import { removeScratchHosts, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { MeshMember } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, container, overlayNetwork, remote, virtualService } from "#net/plan/testing/testdata.ts";
import { compareInTurns, type TrafficPath } from "./measure/turns.ts";

const ROUNDS = Number(process.argv[2] ?? 200);
const TASK = 2;
const network = overlayNetwork(1, { subnets: [{ subnet: "10.1.0.0/16", gateway: "10.1.0.1" }] });

const member = (n: number): MeshMember => {
  const end = `${1 + Math.floor(n / 250)}.${1 + (n % 250)}`;
  return { ipv4: `10.1.${end}`, ipv6: "", mac: deriveMac(`mesh ${n}`), vtep: `10.200.${end}` };
};

const createMesh = (name: string, nodes: number): TrafficPath => {
  const members = Array.from({ length: nodes }, (_, n) => member(n));
  const [owner, entry] = [members[0]!, members.at(-1)!];
  const client = scratchNetns();
  client.exec("sh", "-ec", "ip link add lan up type bridge; ip address add 10.200.0.1/16 dev lan");
  const { backends } = virtualService(network, "web", 100, [TASK]);
  const [runDir] = [owner, entry].map((self, i) => {
    const { netns, place } = scratchHost();
    client.exec("sh", "-ec", `ip link add p${i} up master lan type veth peer name eth0 netns ${netns.name}`);
    netns.exec("sh", "-ec", `ip link set lo up; ip link set eth0 up; ip address add ${self.vtep}/16 dev eth0`);
    const { errors } = new Reconciler(place).apply({
      node: { vtep: self.vtep, dataPathPort: 4789, managers: [] },
      networks: [{ ...network, mesh: { self, others: members.filter((other) => other !== self) } }],
      containers: self === owner ? [container("web", attach(network, TASK))] : [],
      remotes: self === owner ? [] : [remote(network, TASK, owner.vtep)],
      published: [{ protocol: "tcp", port: 8080, hostIp: "", target: 80, backends }],
    });
    if (errors.length > 0) throw new Error(JSON.stringify(errors));
    return place.runDir;
  });
  return {
    name,
    client: client.path,
    server: netnsPathOf(runDir!, "c-web"),
    address: entry.vtep,
    port: 8080,
    target: 80,
  };
};

try {
  await compareInTurns(ROUNDS, [createMesh("3 nodes", 3), createMesh("1,000 nodes", 1_000)]);
} finally {
  removeScratchHosts(process.pid);
}
