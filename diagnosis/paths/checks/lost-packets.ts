// Finds out where packets are lost: between the nodes, or in a firewall.

import {
  type Check,
  isAnswered,
  nodeNameOf,
  outcomeText,
  ownNode,
  type Problem,
  problem,
} from "#diagnosis/paths/checks/check.ts";
import { type ClusterView, commonNetworks } from "#diagnosis/paths/cluster-view.ts";
import { backendsOf, nodeOf, type Path, type Results } from "#diagnosis/paths/path.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import type { Target } from "#specs/network/target.ts";

/**
 * Whether a rule may drop packets to the port. Silence is normal for UDP, so a rule must name the port there. Otherwise
 * every rule counts that names no other port.
 */
const mayDrop = (rule: string, port: number, protocol: Target["protocol"]): boolean => {
  const [, ports = ""] = /\bdport ({[^}]*}|[\d-]+)/.exec(rule) ?? [];
  const ranges = ports.match(/\d+(-\d+)?/g) ?? [];
  if (ranges.length === 0 || port === 0) return protocol !== "udp";
  return ranges.some((range) => {
    const [first, last = first] = range.split("-").map(Number);
    return first! <= port && port <= last!;
  });
};

/** The rules in a namespace that may drop the packets of the path. */
const droppingRules = (path: Path, results: Results, key: string): string[] =>
  (results.get(key)?.rules ?? []).filter((rule) => mayDrop(rule, backendsOf(path).port, path.to.protocol));

/** What firewalls between the nodes must allow for a network. */
const packetsBetweenNodes = ({ dataPathPort }: ClusterView, { spec }: Network): string => {
  const cipher = spec?.options.encrypted;
  if (cipher === undefined) return `UDP port ${dataPathPort}`;
  return `ESP (IP protocol 50) and UDP port ${dataPathPort + (cipher === "aes-gcm-256" ? 2 : 1)}`;
};

/** Why packets of a network are lost between two nodes that reach each other. */
const lostBetweenNodes = (path: Path, task: Task, network: Network): Problem => {
  const ends = [path.client.node, nodeOf(path.cluster, task)].flatMap((node) => node ?? []);
  const name = objectName(network);
  const keyless = ends.find(({ description }) => (description?.encryptionKeys ?? []).length === 0);
  if (network.spec?.options.encrypted !== undefined && keyless !== undefined)
    return problem(
      `${nodeName(keyless)} has no key for the encrypted network ${name}, so nothing is sent`,
      `See \`tsctl network inspect ${name}\``,
    );
  const isOverlay = driverProperties(network.spec?.driver).spansNodes;
  return problem(
    `${ends.map(nodeName).join(" and ")} reach each other, but packets of network ${name} are lost between them`,
    isOverlay
      ? `Allow ${packetsBetweenNodes(path.cluster, network)} between the nodes, and see \`tsctl net doctor\``
      : "Check whether the switches between the parent interfaces pass the containers' packets",
  );
};

export const nodes: Check = (path, results) => {
  const { cluster, client: from } = path;
  let isApart = false;
  for (const task of backendsOf(path).tasks) {
    const toNode = results.get(`${task.id} node`);
    const toTask = results.get(`${task.id} ping`);
    if (toNode === undefined) continue;
    isApart = true;
    if (toTask === undefined || isAnswered(toTask) || toTask.outcome === "blocked") continue;
    const node = nodeOf(cluster, task);
    if (!isAnswered(toNode))
      return problem(
        `${ownNode(path)} and ${nodeNameOf(path, task)} don't reach each other: ${node?.status?.addr} ${outcomeText(toNode)}`,
        "Check the network between the nodes and their firewalls",
      );
    const [common] = commonNetworks(cluster, from.task!, task);
    const hasRules = ["rules", `${task.id} rules`].some((key) => droppingRules(path, results, key).length > 0);
    if (common !== undefined && !hasRules) return lostBetweenNodes(path, task, common);
  }
  return isApart ? "reach each other" : undefined;
};

export const firewall: Check = (path, results) => {
  const { client: from, to } = path;
  const { tasks: backends, port } = backendsOf(path);
  const failing = backends.filter(
    ({ id }) => (results.get(`${id} connect`) ?? results.get("connect"))?.outcome !== "answered",
  );
  const places = [
    ...(from.task === undefined ? [] : [{ name: from.name, rules: droppingRules(path, results, "rules") }]),
    ...failing.map((task) => ({ name: task.name, rules: droppingRules(path, results, `${task.id} rules`) })),
  ];
  const found = places.find(({ rules }) => rules.length > 0);
  if (found === undefined) return undefined;
  return problem(
    `a firewall in ${found.name} drops ${to.protocol === "icmp" ? "the packets" : `packets to port ${port}`}: ${found.rules[0]}`,
    `Remove the rule, or accept the packets in ${found.name}`,
  );
};
