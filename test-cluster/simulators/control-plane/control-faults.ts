// Faults of the control plane that spare the data path: containers go on, and reach each other. Each function begins a
// fault, and returns its repair.
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

export type Repair = () => void;

const all =
  (repairs: readonly Repair[]): Repair =>
  () => {
    for (const repair of repairs) repair();
  };

/** Drops the packets of the managers' port between the hosts `clients` and `servers`, in these directions. */
export const closePort = (
  world: World,
  clients: readonly string[],
  servers: readonly string[],
  directions: "both" | "requests" | "answers",
): Repair => {
  const { links } = world;
  world.note(`the port of ${servers} is closed for ${clients}: ${directions}`);
  const repairs: Repair[] = [];
  for (const client of clients)
    for (const server of servers) {
      if (directions !== "answers") repairs.push(links.closePort(client, server));
      if (directions !== "requests") repairs.push(links.closePort(server, client));
    }
  return all(repairs);
};

/** Like SIGSTOP for these agents and managers. */
export const freeze = (world: World, processes: readonly (SimHost | SimManager)[]): Repair => {
  const actors = processes.flatMap(({ alive, instance }) => (alive ? [instance!.actor] : []));
  world.note(`${actors.map(({ name }) => name)} are frozen`);
  for (const actor of actors) actor.pausedUntil = Number.POSITIVE_INFINITY;
  return () => {
    world.note(`${actors.map(({ name }) => name)} continue`);
    for (const actor of actors) actor.pausedUntil = Math.min(actor.pausedUntil, world.time.now);
  };
};

export const hangDisk = (world: World, manager: SimManager): Repair => {
  world.note(`the disk of ${manager.host} hangs`);
  manager.diskHangs++;
  return () => {
    world.note(`the disk of ${manager.host} answers again`);
    manager.diskHangs--;
  };
};
