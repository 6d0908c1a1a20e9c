// Load balancing by client address, with real packets from many addresses to the published ports of two hosts.

import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { expect } from "chai";
import { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { Affinity } from "#net/model/balancing.ts";
import type { HostNetworks, MeshMember } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { renderDifference } from "#net/plan/differences.ts";
import { bucketMapName } from "#net/plan/nat/balanced-sets.ts";
import { attach, container, overlayNetwork, remote, virtualService } from "#net/plan/testing/testdata.ts";

const PREFIXES = ["192.0.2.", "2001:db8::"];
const HOSTS = [1, 2];
/** All are on host 1. */
const TASKS = [2, 3, 4];
const CLIENTS = Array.from({ length: 24 }, (_, i) => 100 + i);

const mesh = overlayNetwork(1);
const member = (n: number): MeshMember => ({
  ipv4: `10.1.0.20${n}`,
  ipv6: `fd00:1::20${n}`,
  mac: deriveMac(`mesh ${n}`),
  vtep: `192.0.2.${n}`,
});
const balancing: Affinity = {
  mode: "client-ip",
  serviceId: "web",
  networkId: mesh.id,
  keys: Object.fromEntries(TASKS.flatMap((n) => [`10.1.0.${n}`, `fd00:1::${n}`].map((address) => [address, `${n}`]))),
};

const desired = (n: number, tasks: readonly number[]): HostNetworks => {
  const { backends } = virtualService(mesh, "web", 100, tasks);
  return {
    node: { vtep: member(n).vtep, dataPathPort: 4789, managers: [] },
    // Host 9 is down, and is the next hop of the way back.
    networks: [{ ...mesh, mesh: { self: member(n), others: [member(9), member(3 - n)] } }],
    containers: n === 1 ? TASKS.map((task) => container(`t${task}`, attach(mesh, task))) : [],
    remotes: n === 1 ? [] : TASKS.map((task) => remote(mesh, task, member(1).vtep)),
    published: (["tcp", "udp"] as const).map((protocol) => ({
      protocol,
      port: 8080,
      hostIp: "",
      target: 80,
      backends,
      balancing,
    })),
  };
};

const SERVER = `
const name = process.argv[1], udp = require("dgram").createSocket("udp6");
udp.on("message", (_, from) => udp.send(name, from.port, from.address));
require("net").createServer((s) => s.on("error", () => {}).end(name)).listen(80, () => udp.bind(80, () => console.log("ready")));`;

/** Prints the different answers that each client gets from both hosts, over TCP and UDP. */
const CLIENT = `
import socket, sys
prefix, port = sys.argv[1], int(sys.argv[2])
def ask(client, host, kind):
    with socket.socket(socket.AF_INET6 if ":" in prefix else socket.AF_INET, kind) as s:
        s.settimeout(20)
        s.bind((f"{prefix}{client}", port + host))
        try:
            s.connect((f"{prefix}{host}", 8080))
            if kind == socket.SOCK_DGRAM: s.send(b"?")
            return s.recv(9).decode()
        except ConnectionRefusedError: return "refused"
for client in [${CLIENTS}]:
    print(*{ask(client, host, kind) for host in [${HOSTS}] for kind in [socket.SOCK_STREAM, socket.SOCK_DGRAM]})`;

describe("published ports with load balancing client-ip", () => {
  const hosts: (ScratchHost & { readonly reconciler: Reconciler })[] = [];
  const servers: ChildProcess[] = [];
  let segment: ScratchNetns;
  let sourcePort = 20_000;

  const apply = (tasks: readonly number[]): void => {
    for (const [i, { reconciler }] of hosts.entries())
      expect(reconciler.apply(desired(i + 1, tasks)).errors).to.deep.equal([]);
  };
  /** Uses new source ports, because an earlier flow would keep its backend. */
  const answers = (prefix: string): string[] => {
    sourcePort += HOSTS.length;
    return segment.exec("python3", "-c", CLIENT, prefix, `${sourcePort}`).trim().split("\n");
  };

  before(async () => {
    const setUp = (link: string, numbers: number[]): string => `
      sysctl -qw net.ipv6.conf.${link}.accept_dad=0 net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratemask=0
      ip link set lo up; ip link set ${link} up
      for n in ${numbers.join(" ")}; do ip addr add 192.0.2.$n/24 dev ${link}; ip addr add 2001:db8::$n/64 dev ${link} nodad; done`;
    segment = scratchNetns();
    segment.exec("sh", "-ec", `ip link add segment type bridge mcast_snooping 0 ${setUp("segment", CLIENTS)}`);
    for (const n of HOSTS) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      segment.exec(
        "sh",
        "-ec",
        `ip link add p${n} up master segment type veth peer name uplink netns ${host.netns.name}`,
      );
      host.netns.exec("sh", "-ec", setUp("uplink", [n]));
    }
    apply([]);
    for (const task of TASKS) servers.push(hosts[0]!.spawn(`c-t${task}`, process.execPath, "-e", SERVER, `${task}`));
    await Promise.all(servers.map(({ stdout }) => once(stdout!, "data")));
  });

  after(() => {
    for (const server of servers) server.kill();
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    segment.remove();
  });

  for (const prefix of PREFIXES)
    it(`lead each client in ${prefix} to one task, as long as that is a backend`, () => {
      apply(TASKS);
      const first = answers(prefix);
      expect([...new Set(first)]).to.have.members(["2", "3", "4"]);
      apply([4, 2]);
      for (const [i, answer] of answers(prefix).entries())
        expect(answer).to.be.oneOf(first[i] === "3" ? ["2", "4"] : [first[i]]);
      apply([]);
      expect([...new Set(answers(prefix))]).to.deep.equal(["refused"]);
      apply(TASKS.toReversed());
      expect(answers(prefix)).to.deep.equal(first);
    });

  it("are accepted by the next agent, and repaired after damage", () => {
    apply(TASKS);
    const { netns, place, reconciler } = hosts[1]!;
    const differences = (): string =>
      new Reconciler(place).inspect(desired(2, TASKS)).differences.map(renderDifference).join();
    const map = `inet tswarm ${bucketMapName(balancing, 4)}`;
    const content = (): string[] =>
      netns
        .exec("nft", `list map ${map}`)
        .match(/\d+ : [\d.]+/g)!
        .sort();
    const intact = content();
    const other = intact[0]!.endsWith(".2") ? "10.1.0.3" : "10.1.0.2";
    for (const [damage, report] of [
      [`delete element ${map} { 0 }; add element ${map} { 0 : ${other} }`, "the clients of each backend"],
      [`delete element ${map} { 1023 }`, "the clients of each backend"],
      [`delete element ${map} { 5 }`, "something else"],
      [`flush map ${map}`, "10.1.0.4"],
    ] as const) {
      expect(differences()).to.equal("");
      netns.exec("nft", damage);
      expect(differences()).to.contain(report).and.have.length.below(200);
      expect(reconciler.repair(desired(2, TASKS)).errors).to.deep.equal([]);
      expect(content()).to.deep.equal(intact);
    }
  });
});
