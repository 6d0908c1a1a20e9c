// Measures what it costs the networking thread to add a service to a network, and to remove it. Two hosts have the same number
// of containers, which are only namespaces, but different numbers of services. They take turns.
import { setTimeout as sleep } from "node:timers/promises";
import { Reconciler } from "#net/exec/reconciler.ts";
import { scratchHost } from "#net/exec/testing/scratch-host.ts";
import type { HostNetworks, VirtualService } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, container, host, NODE, overlayNetwork } from "#net/plan/testing/testdata.ts";
import { printFigures } from "./figures.ts";

const SERVICES = [20, 200];
const NETWORK = overlayNetwork(1, { subnets: [{ subnet: "10.1.0.0/16", gateway: "10.1.0.1" }] });
const CASES = [
  { name: "all services choose at random", hasAffinity: false },
  { name: "one service has client-ip", hasAffinity: true },
];

const addressOf = (n: number): string => `10.1.${2 + (n >> 8)}.${n & 255}`;

const desiredState = (containers: number, services: number, hasAffinity: boolean): HostNetworks => {
  const service = (n: number): VirtualService => {
    const id = `s${n}`;
    const plain = { id, ipv4: `10.1.1.${n}`, ipv6: "", backends: [{ ipv4: addressOf(n % containers), ipv6: "" }] };
    if (!hasAffinity || n > 0) return plain;
    return { ...plain, balancing: { mode: "client-ip", serviceId: id, networkId: NETWORK.id, keys: {} } };
  };
  return host({
    networks: [{ ...NETWORK, services: Array.from({ length: services }, (_, n) => service(n)) }],
    containers: Array.from({ length: containers }, (_, n) =>
      container(`t${n}`, { ...attach(NETWORK, 2), ipv4: `${addressOf(n)}/16`, mac: deriveMac(`t${n}`) }),
    ),
  });
};

/** Returns the CPU time in ms, with that in the kernel. */
const apply = async (reconciler: Reconciler, desired: HostNetworks): Promise<number> => {
  const before = process.cpuUsage();
  const { errors } = reconciler.apply(desired);
  const { user, system } = process.cpuUsage(before);
  if (errors.length > 0) throw new Error(`${errors[0]!.object}: ${errors[0]!.reason}`);
  await sleep(20);
  return (user + system) / 1000;
};

export const measureServiceChanges = async (containers: number, rounds: number): Promise<void> => {
  const hosts = SERVICES.map((services) => {
    const scratch = scratchHost();
    scratch.netns.exec("ip", "link", "add", "uplink", "up", "type", "veth", "peer", "name", "far");
    scratch.netns.exec("ip", "address", "add", `${NODE.vtep}/24`, "dev", "uplink");
    return { services, scratch, reconciler: new Reconciler(scratch.place, { onDisturbed: () => {} }) };
  });
  try {
    for (const { name, hasAffinity } of CASES) {
      const costs = { add: hosts.map((): number[] => []), remove: hosts.map((): number[] => []) };
      // Round 0 sets the hosts up.
      for (let round = 0; round <= rounds; round++)
        for (const [i, { services, reconciler }] of hosts.entries()) {
          const added = await apply(reconciler, desiredState(containers, services + 1, hasAffinity));
          const removed = await apply(reconciler, desiredState(containers, services, hasAffinity));
          if (round === 0) continue;
          costs.add[i]!.push(added);
          costs.remove[i]!.push(removed);
        }
      console.log(`== ${containers} containers, ${name}`);
      for (const [what, byHost] of Object.entries(costs)) {
        for (const [i, times] of byHost.entries())
          printFigures(`${what} a service beside ${SERVICES[i]}`, times, "ms of CPU time", 0);
        const ratios = byHost[1]!.map((time, round) => time / byHost[0]![round]!);
        printFigures("  ratio", ratios, "×");
      }
    }
  } finally {
    for (const { scratch, reconciler } of hosts) {
      reconciler.teardown();
      reconciler.close();
      scratch.remove();
    }
  }
};
