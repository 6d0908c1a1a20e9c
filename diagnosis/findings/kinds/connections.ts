// Findings about what passes between services: connections, pings and lookups of names.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { wrongPings } from "#diagnosis/records/node-probes.ts";
import type { FlowRecord } from "#diagnosis/records/records.ts";
import { count } from "#diagnosis/records/text.ts";
import { commandLine } from "../command-line.ts";
import { byCommonEnd, declareKind, type Fault, type Kind, merged } from "../kind.ts";
import { pathKey, pathLost } from "./networking.ts";
import { OUTAGES } from "./services.ts";

/** Of many hosts outside of the cluster, some never answer. So it is only a problem if none does. */
const isFailing = ({ from, to, failed, rate }: FlowRecord): boolean =>
  failed > 0 && (rate === 0 || (from !== "" && to !== ""));

/** `from` and `to` are empty for hosts outside of the cluster. */
const connectionsFailing = declareKind({
  code: "connections_failing",
  severity: "wrong",
  example: { from: "web", to: "db", port: 5432, node: "node2", reason: "refused" },
  explainedBy: [pathLost, ...OUTAGES],
  title: ({ from, to }) => `${from || "outside"} can't connect to ${to || "outside"}`,
  text: ({ port, node, reason }) =>
    `Connections to ${port === 0 ? "many ports" : `port ${port}`} fail${node && ` on ${node}`}: ${reason}`,
  remedy({ from, to, port }) {
    if (from === "" || to === "") return "tsctl net flows --failed";
    return commandLine`tsctl net why ${from} ${port === 0 ? to : `${to}:${port}`}`;
  },
  find: ({ records, nodes, services }) =>
    [...records.flow.values()].filter(isFailing).map(({ from, to, port, node, reason, since }) => {
      const [client, server] = [from, to].map((end) => services.find(({ id }) => id === end));
      const place = nodes.find(({ id }) => id === node)?.name ?? "";
      const args = { from: client?.name ?? "", to: server?.name ?? "", port, node: place, reason };
      // A refusal is an answer, so its path works.
      const paths = reason === "refused" ? [] : (server?.tasks.map((task) => pathKey(node, task.node)) ?? []);
      const breaks = [`${args.from}>${args.to}`];
      // Nodes count connections only while somebody looks.
      return { args, since, mayBeOlder: true, about: ["map"], breaks, needs: [to, ...paths] };
    }),
});

/** `service` is the one that all pings concern. `from`, `to` and `nodes` are those of one ping. */
const PINGS = { service: "db", clients: ["web"], servers: ["db"], from: "web", to: "db", nodes: ["node1", "node2"] };

const pingFaults = (cluster: Cluster, shouldAnswer: boolean): Fault<typeof PINGS>[] =>
  wrongPings(cluster).flatMap(({ from, to, nodes: [a, b], isExpected, since }) => {
    if (isExpected !== shouldAnswer) return [];
    const args = { service: to, clients: [from], servers: [to], from, to, nodes: [a.name, b.name] };
    return { args, since, about: ["networks"], needs: [pathKey(a.id, b.id), `${from}>${to}`] };
  });

/** "db", "db and 2 other services" */
const listed = (names: readonly string[]): string => {
  const [first, ...others] = new Set(names);
  return others.length === 0 ? first! : `${first} and ${count(others.length, "other service")}`;
};

const pingsTitle = ({ service, clients, servers }: typeof PINGS, can: string): string =>
  clients.some((client) => servers.includes(client))
    ? `${listed([service, ...clients, ...servers])} ${can} reach each other`
    : `${listed(servers)} ${can} be reached by ${listed(clients)}`;

const pingsLost = declareKind({
  code: "pings_lost",
  severity: "wrong",
  example: PINGS,
  explainedBy: [pathLost, connectionsFailing],
  title: (args) => pingsTitle(args, "can't"),
  text: ({ nodes }) => `Pings from ${nodes[0]} to ${nodes[1]} get no answer`,
  remedy: ({ from, to }) => commandLine`tsctl net why ${from} ${to}`,
  find: (cluster) => pingFaults(cluster, true),
  join: (faults) =>
    byCommonEnd(faults, ({ from, to }) => [to, from]).map(([service, own]) => {
      const names = (end: "from" | "to"): string[] => [...new Set(own.map(({ args }) => args[end]))].sort(naturalOrder);
      return merged(own, { service, clients: names("from"), servers: names("to") });
    }),
});

const isolationBroken = declareKind({
  ...pingsLost,
  code: "isolation_broken",
  explainedBy: [connectionsFailing],
  title: (args) => pingsTitle(args, "can"),
  text: () => "Pings are answered, although no network connects them",
  find: (cluster) => pingFaults(cluster, false),
});

const nameUnknown = declareKind({
  code: "name_unknown",
  severity: "wrong",
  example: { service: "web", name: "database" },
  title: ({ service, name }) => `${service} can't find ${name}`,
  text: () => "Nothing on its networks has this name",
  remedy: ({ service, name }) => commandLine`tsctl net why ${service} ${name}`,
  find: ({ services, records }) =>
    services.flatMap(({ id, name: service }) =>
      [...records.lookup.values()]
        .filter(({ from }) => from === id)
        .map(({ name, since }) => ({ args: { service, name }, since, about: ["services", service] })),
    ),
});

export const CONNECTION_KINDS: readonly Kind[] = [connectionsFailing, pingsLost, isolationBroken, nameUnknown];
