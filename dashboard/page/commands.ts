// The command of tsctl that shows or changes what a view shows.

import { commandLine } from "#diagnosis/findings/command-line.ts";
import { type Cluster, nodeRef } from "#diagnosis/records/cluster.ts";
import { flowsOf, whyCommand } from "../model/flows.ts";
import { flowOrder, mapByService, OUTSIDE } from "../model/map.ts";
import type { Route } from "./route.ts";

type Action = readonly [name: string, command: string];
export type Commands = { readonly current: string; readonly others: readonly Action[] };

const ofService = (cluster: Cluster | undefined, name: string): Commands => {
  const service = cluster?.services.find((known) => known.name === name);
  const scale: Action[] =
    service?.mode === "replicated" ? [["Scale", commandLine`tsctl service scale ${name}=${service.desired}`]] : [];
  return {
    current: commandLine`tsctl service ps ${name}`,
    others: [
      ["Logs", commandLine`tsctl service logs -f ${name}`],
      ...scale,
      ["Update", commandLine`tsctl service update --image ${service?.image ?? "IMAGE"} ${name}`],
      ["Roll back", commandLine`tsctl service rollback ${name}`],
      ["Replace all", commandLine`tsctl service update --force ${name}`],
    ],
  };
};

const ofNode = (name: string): Commands => ({
  current: commandLine`tsctl describe node ${name}`,
  others: [
    ["Drain", commandLine`tsctl node update --availability drain ${name}`],
    ["Activate", commandLine`tsctl node update --availability active ${name}`],
    ["Doctor", commandLine`tsctl net doctor --node ${name}`],
    ["Repair", commandLine`tsctl net doctor --node ${name} --repair`],
  ],
});

const ofNetwork = (name: string): Commands => ({
  current: commandLine`tsctl network inspect --verbose ${name}`,
  others: [
    ["Add a subnet", commandLine`tsctl network update --subnet-add 10.90.0.0/24 ${name}`],
    ["Matrix", commandLine`tsctl net matrix --network ${name}`],
  ],
});

const OF_VIEWS: Readonly<Record<Route["view"], Commands>> = {
  map: {
    current: "tsctl net flows",
    others: [
      ["Failures", "tsctl net flows --failed --follow"],
      ["Problems", "tsctl status"],
      ["Doctor", "tsctl net doctor"],
      ["Repair", "tsctl net doctor --repair"],
    ],
  },
  services: {
    current: "tsctl service ls",
    others: [
      ["Deploy a stack", "tsctl stack deploy -c stack.yaml NAME"],
      ["New service", "tsctl service create --name NAME --network NETWORK --replicas 3 IMAGE"],
    ],
  },
  networks: {
    current: "tsctl network ls",
    others: [
      ["Matrix", "tsctl net matrix"],
      ["New network", "tsctl network create --driver overlay NAME"],
    ],
  },
  nodes: {
    current: "tsctl node ls",
    others: [
      ["Cluster", "tsctl cluster status"],
      ["Add a worker", "tsctl cluster join-token worker"],
      ["Backup", "tsctl cluster backup --key-file backup.key cluster.backup"],
    ],
  },
  events: { current: "tsctl events -f", others: [["Last day", "tsctl events --since 24h"]] },
  flows: {
    current: "tsctl net flows",
    others: [
      ["Failures", "tsctl net flows --failed --follow"],
      ["Injected faults", "tsctl net fault ls"],
    ],
  },
  stacks: { current: "tsctl stack ls", others: [["Deploy", "tsctl stack deploy -c stack.yaml NAME"]] },
  volumes: { current: "tsctl volume ls", others: [["Sizes", "tsctl volume ls --size"]] },
  routes: { current: "tsctl route ls", others: [["Local CA", "tsctl route ca"]] },
  logs: { current: "tsctl service ls", others: [] },
};

/** @param ms from the URL, which may contain anything */
const eventsUntil = (ms: number): string => {
  const until = new Date(ms);
  return Number.isNaN(until.getTime()) ? "tsctl events" : `tsctl events --until ${until.toISOString()}`;
};

const ofStack = (name: string): Commands => ({
  current: commandLine`tsctl stack services ${name}`,
  others: [
    ["Plan", commandLine`tsctl stack plan -c stack.yaml ${name}`],
    ["Deploy", commandLine`tsctl stack deploy -c stack.yaml ${name}`],
    ["Roll back", commandLine`tsctl stack rollback ${name}`],
  ],
});

const ofLogs = (name: string, find: string | undefined): Commands => ({
  current: find
    ? commandLine`tsctl service logs ${name} 2>&1 | grep -iF -e ${find}`
    : commandLine`tsctl service logs -f ${name}`,
  others: [],
});

const LISTS = new Map([
  ["secrets", "tsctl secret ls"],
  ["configs", "tsctl config ls"],
  ["images", "tsctl image ls"],
]);

/** The command for the flow that is picked in the table or on the map. */
const ofFlow = (cluster: Cluster, pick: string): string | undefined => {
  const arrows = pick.includes(">") ? mapByService(cluster).flows.filter(({ key }) => key === pick) : [];
  const flow = arrows.sort(flowOrder)[0]?.parts[0] ?? flowsOf(cluster).find(({ id }) => id === pick);
  return flow && whyCommand(cluster, flow);
};

export const commandsFor = ({ view, item, query }: Route, cluster: Cluster | undefined): Commands => {
  const { pick, by } = query;
  const why = cluster && pick && by !== "node" && ofFlow(cluster, pick);
  if (why) return { ...OF_VIEWS[view], current: why };
  const logged = view === "logs" && (item ?? cluster?.services[0]?.name);
  if (logged) return ofLogs(logged, query.find);
  const list = view === "volumes" && LISTS.get(query.list ?? "");
  if (list) return { current: list, others: [] };
  const [from, to] = pick?.split(">") ?? [];
  const isFlow = view === "map" && from && to && !pick?.includes(OUTSIDE);
  if (isFlow)
    return { ...OF_VIEWS.map, current: commandLine`tsctl net why ${nodeRef(cluster, from)} ${nodeRef(cluster, to)}` };
  if (view === "map" && pick && by === "node") return ofNode(nodeRef(cluster, pick));
  if (view === "map" && pick && cluster?.services.some(({ name }) => name === pick)) return ofService(cluster, pick);
  if (view === "events" && query.until) return { ...OF_VIEWS.events, current: eventsUntil(Number(query.until)) };
  if (item === undefined) return OF_VIEWS[view];
  if (view === "services") return ofService(cluster, item);
  if (view === "stacks") return ofStack(item);
  if (view === "nodes") return ofNode(nodeRef(cluster, item));
  return view === "networks" ? ofNetwork(item) : OF_VIEWS[view];
};
