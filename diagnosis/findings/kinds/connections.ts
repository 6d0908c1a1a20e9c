// Findings about what passes between services and standalone containers: connections and pings.

import { socketText } from "#base/text/host-port.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { someOf } from "#base/text/some-of.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { showsDenial } from "#diagnosis/records/denied-flows.ts";
import { wrongPings } from "#diagnosis/records/node-probes.ts";
import type { FlowRecord } from "#diagnosis/records/records.ts";
import { confirmsFailure } from "#diagnosis/records/suspected-flows.ts";
import { count } from "#diagnosis/records/text.ts";
import { commandLine } from "../command-line.ts";
import { examined, isHarmless, nameOf, pathKey, tasksOf } from "../ends.ts";
import { byCause, byCommonEnd, collected, declareKind, type Fault, type Kind, merged } from "../kind.ts";
import { faultInjected } from "./injected.ts";
import { packetsLost, pathLost } from "./networking.ts";
import { nodeDown } from "./nodes.ts";
import { SERVICE_KINDS } from "./services.ts";

export const serverHung = declareKind({
  code: "server_hung",
  severity: "wrong",
  example: { task: "web.2" },
  title: ({ task }) => `${task} does not serve its clients`,
  text: () => "It listens, but accepts no connections",
  remedy: ({ task }) => commandLine`tsctl top ${task}`,
  find: (cluster) =>
    [...cluster.records.hung].flatMap(([id, hung]) =>
      tasksOf(cluster, id).map(({ task, service, node }) => {
        const flows = [...cluster.records.flow.values()].filter(({ to }) => to === (service || id));
        return {
          args: { task: task.name },
          since: hung.since,
          mayBeOlder: true,
          explanation: hung,
          about: service ? ["services", nameOf(cluster, service)] : ["nodes", nameOf(cluster, node)],
          concerns: [id, service, ...flows.map(({ from }) => from)],
          affected: flows.map((flow) => flowText(cluster, flow)),
          breaks: [service || id],
        };
      }),
    ),
});

const flowText = (cluster: Cluster, { from, to, host, port }: FlowRecord): string =>
  `${nameOf(cluster, from) || "outside"} → ${socketText(nameOf(cluster, to) || host || "outside", port)}`;

/** A client with more servers outside of the cluster on one port does not depend on each of them. */
const FEW_HOSTS = 5;

/** Of many hosts outside of the cluster, some never answer. So it is only a problem if none does. */
const failingFlows = ({ records }: Cluster): [string, FlowRecord][] =>
  [...Map.groupBy(records.flow, ([, { from, to, port }]) => `${from} ${to} ${port}`).values()].flatMap((alike) => {
    // The findings of routes cover the proxies.
    const failing = alike.filter(([, { failed, suspected, proxyEnd }]) => !proxyEnd && (failed > 0 || suspected));
    const [, { from, to }] = alike[0]!;
    if (from !== "" && to !== "") return failing;
    if (alike.length > FEW_HOSTS && alike.some(([, { rate }]) => rate > 0)) return [];
    // At an MTU hole, connections open and then stall.
    return failing.filter(([, { rate, suspected }]) => rate === 0 || suspected);
  });

/**
 * A cause in a task also explains a failure without a known cause, if it has the same service at that end and the same symptom.
 * @param ends ids of the services or standalone containers at which it may be
 */
const sharedCause = (
  { records }: Cluster,
  { explanation }: Partial<Fault>,
  ends: readonly string[],
  symptom: string,
) => {
  const id = explanation?.cause?.place.task ?? "";
  const owner = records.task.get(id)?.service || id;
  return {
    breaks: owner !== "" && ends.includes(owner) ? [`${owner} ${symptom}`] : [],
    needs: explanation?.cause === undefined ? ends.map((end) => `${end} ${symptom}`) : [],
  };
};

/** `from` and `to` are empty outside of the cluster. `clients` and `servers` are those of all flows with this cause. */
const FLOW = {
  from: "web",
  to: "db",
  host: "",
  port: 5432,
  node: "node2",
  reason: "refused",
  clients: ["web"],
  servers: ["db"],
};

const flowFault = (cluster: Cluster, key: string, flow: FlowRecord): Fault<typeof FLOW> => {
  const { host = "", port, protocol, node, network, reason, since } = flow;
  const [from, to] = [nameOf(cluster, flow.from), nameOf(cluster, flow.to)];
  const ends = { clients: [from || "outside"], servers: [to || host || "outside"] };
  const client = tasksOf(cluster, flow.from).find((task) => task.node === node && port > 0)?.id ?? "";
  const probed = examined(cluster, {
    key,
    client,
    server: flow.to,
    host,
    network,
    port,
    protocol,
    // The servers of others get no long series of probes.
    isPartial: flow.rate > 0 && flow.to !== "",
  });
  // A refusal is an answer, so its path works.
  const silent = reason === "refused" ? [] : tasksOf(cluster, flow.to);
  const shared = sharedCause(cluster, probed, [flow.to], `${port} ${reason}`);
  const ofPings = sharedCause(cluster, probed, reason === "refused" ? [] : [flow.from, flow.to], "silent");
  return {
    ...probed,
    args: { from, to, host, port, node: nameOf(cluster, node), reason, ...ends },
    since,
    // Nodes count connections only while somebody looks.
    mayBeOlder: true,
    about: ["map"],
    affected: [flowText(cluster, flow)],
    concerns: [flow.from, network, ...probed.concerns],
    breaks: [`${from}>${to}`, ...shared.breaks, ...ofPings.breaks],
    // Clients try the other address family after a refusal.
    isRefuted:
      showsDenial(probed.explanation) ||
      (flow.suspected
        ? !confirmsFailure(probed.explanation)
        : reason === "refused" && flow.rate > 0 && isHarmless(probed)),
    needs: [
      flow.to,
      ...silent.flatMap((task) => [task.node, pathKey(node, task.node)]),
      ...probed.needs,
      ...shared.needs,
    ],
  };
};

type Ends = Record<"clients" | "servers", string[]>;

const allEnds = (faults: readonly Fault<Ends>[]): Ends => ({
  clients: collected(faults, "clients").sort(naturalOrder),
  servers: collected(faults, "servers").sort(naturalOrder),
});

const connectionsFailing = declareKind({
  code: "connections_failing",
  severity: "wrong",
  example: FLOW,
  explainedBy: [nodeDown, faultInjected, pathLost, packetsLost, serverHung, ...SERVICE_KINDS],
  title: ({ clients, servers }) => `${someOf(clients, 2)} can't connect to ${someOf(servers, 2)}`,
  text: ({ port, node, reason }) =>
    `Connections to ${port === 0 ? "many ports" : `port ${port}`} fail${node && ` on ${node}`}: ${reason}`,
  remedy({ from, to, host, port }) {
    // A container has chosen the name of the host, so it must not be taken for a flag.
    if (from === "" || !/^\w/.test(to || host)) return "tsctl net flows --failed";
    return commandLine`tsctl net why ${from} ${socketText(to || host, port)}`;
  },
  find: (cluster) => failingFlows(cluster).map(([key, flow]) => flowFault(cluster, key, flow)),
  join: (faults) =>
    byCause(faults, ({ args }) => `${args.to} ${args.port} ${args.reason}`).map((same) => merged(same, allEnds(same))),
});

/** `service` is the one that all pings concern. `from`, `to` and `nodes` are those of one ping. */
const PINGS = { service: "db", clients: ["web"], servers: ["db"], from: "web", to: "db", nodes: ["node1", "node2"] };

const pingFaults = (cluster: Cluster, shouldAnswer: boolean): Fault<typeof PINGS>[] =>
  wrongPings(cluster).flatMap(({ record, from, to, nodes: [a, b], isExpected, since }) => {
    if (isExpected !== shouldAnswer) return [];
    const args = { service: to, clients: [from], servers: [to], from, to, nodes: [a.name, b.name] };
    const ends = [record.from, record.to];
    const needs = [pathKey(a.id, b.id), `${from}>${to}`];
    if (!isExpected) return { args, since, about: ["networks"], concerns: ends, needs };
    const [client = "", server = ""] = record.tasks ?? [];
    const probed = examined(cluster, { key: `silent ${client}>${server}`, client, server });
    const shared = sharedCause(cluster, probed, ends, "silent");
    return {
      ...probed,
      args,
      since,
      about: ["networks"],
      isRefuted: isHarmless(probed),
      affected: [`${from} → ${to}`],
      concerns: [...ends, ...probed.concerns],
      // The cause of one direction explains the other one.
      breaks: [...shared.breaks, ...(probed.explanation?.cause && from < to ? [`${to}>${from}`] : [])],
      needs: [...needs, ...probed.needs, ...shared.needs],
    };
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
  explainedBy: [faultInjected, pathLost, packetsLost, connectionsFailing],
  title: (args) => pingsTitle(args, "can't"),
  text: ({ nodes }) => `Pings from ${nodes[0]} to ${nodes[1]} get no answer`,
  remedy: ({ from, to }) => commandLine`tsctl net why ${from} ${to}`,
  find: (cluster) => pingFaults(cluster, true),
  join: (faults) =>
    byCause(faults, () => "")
      .flatMap((same) => byCommonEnd(same, ({ from, to }) => [to, from]))
      .map(([service, own]) => merged(own, { service, ...allEnds(own) })),
});

const isolationBroken = declareKind({
  ...pingsLost,
  code: "isolation_broken",
  explainedBy: [connectionsFailing],
  title: (args) => pingsTitle(args, "can"),
  text: () => "Pings are answered, although no network connects them",
  find: (cluster) => pingFaults(cluster, false),
});

export const CONNECTION_KINDS: readonly Kind[] = [serverHung, connectionsFailing, pingsLost, isolationBroken];
