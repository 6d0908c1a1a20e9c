// Risks that break nothing yet.
import { someOf } from "#base/text/some-of.ts";
import { commandLine } from "../command-line.ts";
import { nameOf } from "../ends.ts";
import { declareKind, joined, type Kind } from "../kind.ts";
import { NODE, onNode, warningsText } from "./nodes.ts";

const managersAtRisk = declareKind({
  code: "managers_at_risk",
  severity: "advice",
  example: { managers: 1, warnings: ["this is the only manager: if its disk is lost, so is the cluster"] },
  title: ({ managers }) =>
    managers === 1 ? "The cluster depends on one manager" : "The managers work, but have warnings",
  text: ({ warnings }) => warningsText(warnings),
  remedy: () => "tsctl cluster status",
  find: ({ about }) =>
    about?.advice?.length
      ? [{ args: { managers: about.managers, warnings: [...about.advice] }, since: 0, about: ["nodes"] }]
      : [],
});

const nodeUnavailable = declareKind({
  code: "node_unavailable",
  severity: "advice",
  example: { ...NODE, availability: "drain" },
  title: ({ node, availability }) => `${node} is ${availability === "drain" ? "drained" : "paused"}`,
  text: () => "It gets no new tasks",
  remedy: ({ nodeRef }) => commandLine`tsctl node update --availability active ${nodeRef}`,
  find: ({ nodes }) =>
    nodes
      .filter(({ isReady, availability }) => isReady && availability !== "active")
      .map((node) => onNode(node, 0, { availability: node.availability })),
});

const NEARLY_FULL = 0.9;

const subnetFilling = declareKind({
  code: "subnet_filling",
  severity: "advice",
  example: { network: "app", used: 240, size: 253 },
  title: ({ network, used, size }) => `Network ${network} is ${used < size ? "nearly " : ""}full`,
  text: ({ used, size }) => `${used} of ${size} addresses are in use`,
  remedy: ({ network }) => commandLine`tsctl network update --subnet-add SUBNET ${network}`,
  find: ({ networks }) =>
    networks.flatMap(({ id, name, addresses }) => {
      if (!addresses?.size || addresses.used < NEARLY_FULL * addresses.size) return [];
      return { args: { network: name, ...addresses }, since: 0, about: ["networks", name], concerns: [id] };
    }),
});

const routeConflict = declareKind({
  code: "route_conflict",
  severity: "advice",
  example: { network: "app", subnet: "10.0.1.0/24", route: "10.0.0.0/16", nodes: ["node2"] },
  title: ({ network, nodes }) => `Network ${network} overlaps a route of ${someOf(nodes, 2)}`,
  text: ({ subnet, route }) => `Its containers can't reach those hosts of ${route} whose addresses are in ${subnet}`,
  remedy: ({ network }) => commandLine`tsctl network inspect --pretty ${network}`,
  find: (cluster) =>
    [...cluster.records.conflict.values()].flatMap(({ node, network, route, subnet }) => {
      const args = { network: nameOf(cluster, network), subnet, route, nodes: [nameOf(cluster, node)] };
      // The description of the network has a warning of its own.
      return args.network ? { args, since: 0, about: ["networks", args.network], concerns: [node] } : [];
    }),
  join: (faults) => joined(faults, "nodes", ({ network, route }) => `${network} ${route}`),
});

export const ADVICE_KINDS: readonly Kind[] = [managersAtRisk, nodeUnavailable, subnetFilling, routeConflict];
