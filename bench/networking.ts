// Measures how long it takes to connect one more container to its networks (namespace, links, addresses, routes and
// rules), for each driver, on a node with up to CONTAINERS containers. Compares it with a lower bound: creating a
// namespace and a veth with the same netlink code, but without planning.
//
// Then measures an overlay network with REMOTES endpoints on other nodes: a change of backends, a repair pass, the
// removal, and more containers than a bridge has ports. At the end it prints how many processes were started for all
// this.
//
// Runs in its own namespaces. Usage, as root: node bench/networking.ts
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ApplyReport } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { createNetns, deleteNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import type { HostNetwork, HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { printFigures, spread } from "./measure/figures.ts";

const CONTAINERS = 100;
const REMOTES = 300;
const SERVICES = 20;
/** More than the number of ports that a bridge can have. */
const MANY_CONTAINERS = 1_500;

const netns = `/run/netns/tsbench-${process.pid}`;

const mac = (n: number): string =>
  `02:42:00:00:${(n >> 8).toString(16).padStart(2, "0")}:${(n & 255).toString(16).padStart(2, "0")}`;
/** The address number `n` in the network 10.`net`.0.0/16. */
const v4 = (net: number, n: number): string => `10.${net}.${n >> 8}.${n & 255}`;

type Driver = "bridge" | "overlay" | "macvlan" | "none";
const NET = { bridge: 8, overlay: 9, macvlan: 10, none: 0 } as const;

const network = (driver: Driver, backends: number): HostNetwork => ({
  id: driver,
  name: driver,
  driver,
  vni: driver === "overlay" ? 5000 : 0,
  options: {},
  parent: driver === "macvlan" ? "uplink" : "",
  subnets: driver === "none" ? [] : [{ subnet: `${v4(NET[driver], 0)}/16`, gateway: v4(NET[driver], 0xfffe) }],
  internal: false,
  services: Array.from({ length: driver === "overlay" ? SERVICES : 0 }, (_, s) => ({
    id: `s${s}`,
    ipv4: v4(NET.overlay, 0xf000 + s),
    ipv6: "",
    backends: Array.from({ length: backends }, (_, b) => ({ ipv4: v4(NET.overlay, 2 + b), ipv6: "" })),
  })),
});

type Host = { readonly drivers: readonly Driver[]; readonly published?: boolean };

/**
 * The desired networks of a host. Each container is on a network of each driver. With `published`, each has a published
 * port.
 */
const desired = ({ drivers, published = false }: Host, containers: number, backends = 5): HostNetworks => {
  const numbers = Array.from({ length: containers }, (_, i) => i);
  const ports = (i: number): PublishedPort => ({
    protocol: "tcp",
    port: 10_000 + i,
    hostIp: "",
    target: 80,
    backends: [{ ipv4: v4(NET[drivers[0]!], 2 + i), ipv6: "" }],
  });
  return {
    node: { vtep: "192.0.2.1", dataPathPort: 4789, managers: [] },
    networks: drivers.map((driver) => network(driver, backends)),
    containers: numbers.map((i) => ({
      taskId: `t${i}`,
      netns: `c-t${i}`,
      attachments: drivers.map((driver, d) => ({
        networkId: driver,
        ifname: driver === "none" ? "" : `eth${d}`,
        ipv4: driver === "none" ? "" : `${v4(NET[driver], 2 + i)}/16`,
        ipv6: "",
        mac: driver === "none" ? "" : mac(2 + i),
        gatewayPriority: 0,
        sysctls: {},
      })),
    })),
    published: published ? numbers.map(ports) : [],
    remotes: Array.from({ length: drivers.includes("overlay") ? REMOTES : 0 }, (_, i) => ({
      networkId: "overlay",
      ipv4: v4(NET.overlay, 4000 + i),
      ipv6: "",
      mac: mac(4000 + i),
      vtep: `192.0.2.${2 + (i % 50)}`,
    })),
  };
};

const requireSuccess = (report: ApplyReport): ApplyReport => {
  if (report.errors.length > 0) throw new Error(JSON.stringify(report.errors[0]));
  return report;
};
const printReport = (what: string, { ops, durationUs }: ApplyReport): void =>
  console.log(`${what.padEnd(44)} ${String(ops).padStart(6)} ops ${(durationUs / 1000).toFixed(1).padStart(9)} ms`);
/** The pid of the next process or thread. This benchmark runs in its own PID namespace, so nobody else creates any. */
const nextPid = (): number => Number(execFileSync("sh", ["-c", "echo $$"], { encoding: "utf8" }));

/** Creates the minimum that a container on a bridge needs. Returns the times in µs. */
const measureFloor = (runDir: string): number[] => {
  const host = Rtnl.open(netns);
  host.linkAdd({ name: "hand0", up: true, spec: { kind: "bridge" } });
  const path = (n: number) => join(runDir, `hand-${n}`);
  const took: number[] = [];
  for (let n = 0; n < CONTAINERS; n++) {
    const at = performance.now();
    createNetns(path(n));
    const peer = { name: "eth0", netns: path(n), address: mac(2 + n) };
    host.linkAdd({ name: `hand1-${n}`, master: "hand0", up: true, spec: { kind: "veth", peer } });
    const inside = Rtnl.open(path(n));
    for (const name of ["lo", "eth0"]) inside.linkSet(name, { up: true });
    inside.addrAdd({ link: "eth0", cidr: `${v4(7, 2 + n)}/16` });
    inside.routeReplace({ destination: "default", family: "inet", gateway: v4(7, 1), protocol: 4 });
    inside.close();
    took.push((performance.now() - at) * 1000);
  }
  for (let n = 0; n < CONTAINERS; n++) deleteNetns(path(n));
  host.linkDel("hand0");
  host.close();
  return took;
};

const HOSTS: readonly (Host & { readonly name: string })[] = [
  { name: "none", drivers: ["none"] },
  { name: "bridge", drivers: ["bridge"] },
  { name: "bridge, each with a published port", drivers: ["bridge"], published: true },
  { name: "macvlan", drivers: ["macvlan"] },
  { name: `overlay, ${REMOTES} endpoints elsewhere`, drivers: ["overlay"] },
  { name: "overlay, bridge and macvlan", drivers: ["overlay", "bridge", "macvlan"] },
];

const main = (): void => {
  const runDir = mkdtempSync(join(tmpdir(), "tswarm-bench-"));
  createNetns(netns);
  // Watch the kernel for changes, like the agent does.
  const reconciler = new PatientReconciler({ runDir, hostNetns: netns }, { onDisturbed: () => {} });
  try {
    const ip = (...args: string[]) => execFileSync("ip", ["-n", `tsbench-${process.pid}`, ...args]);
    ip("link", "add", "uplink", "type", "bridge");
    ip("addr", "add", "192.0.2.1/24", "dev", "uplink");
    ip("link", "set", "uplink", "up");
    const before = nextPid();
    for (const host of HOSTS) {
      const bare = measureFloor(runDir);
      requireSuccess(reconciler.apply(desired(host, 1)));
      const each: number[] = [];
      for (let n = 2; n <= CONTAINERS; n++) each.push(requireSuccess(reconciler.apply(desired(host, n))).durationUs);
      requireSuccess(reconciler.teardown());
      printFigures(`one more: ${host.name}`, each, "µs", 0);
      const times = (spread(each).median / spread(bare).median).toFixed(1);
      console.log(`  ${times} × the lower bound of ${spread(bare).median.toFixed(0)} µs`);
    }
    const overlay = HOSTS.find(({ drivers: [first, ...more] }) => first === "overlay" && more.length === 0)!;
    printReport("first container, with its overlay", requireSuccess(reconciler.apply(desired(overlay, 1))));
    printReport(`${CONTAINERS - 1} more at once`, requireSuccess(reconciler.apply(desired(overlay, CONTAINERS))));
    printReport(
      `nothing to do at ${CONTAINERS} containers`,
      requireSuccess(reconciler.apply(desired(overlay, CONTAINERS))),
    );
    printReport("backends of all services change", requireSuccess(reconciler.apply(desired(overlay, CONTAINERS, 6))));
    printReport("repair pass without drift", requireSuccess(reconciler.repair(desired(overlay, CONTAINERS, 6))));
    printReport("remove everything", requireSuccess(reconciler.teardown()));
    printReport(
      `${MANY_CONTAINERS} containers at once`,
      requireSuccess(reconciler.apply(desired(overlay, MANY_CONTAINERS))),
    );
    printReport(
      `one more at ${MANY_CONTAINERS}`,
      requireSuccess(reconciler.apply(desired(overlay, MANY_CONTAINERS + 1))),
    );
    printReport(
      `repair pass at ${MANY_CONTAINERS}, without drift`,
      requireSuccess(reconciler.repair(desired(overlay, MANY_CONTAINERS + 1))),
    );
    console.log(`processes and threads started: ${nextPid() - before - 1}`);
  } finally {
    reconciler.teardown();
    deleteNetns(netns);
    rmSync(runDir, { recursive: true, force: true });
  }
};

if (process.pid === 1) main();
else {
  const own = ["--pid", "--fork", "--kill-child", "--mount-proc", process.execPath, import.meta.filename];
  execFileSync("unshare", own, { stdio: "inherit" });
}
