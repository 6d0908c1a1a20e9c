// Findings about DNS: names that don't exist, and upstream resolvers that fail.

import { someOf } from "#base/text/some-of.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { commandLine } from "../command-line.ts";
import { examined, isHarmless, nameOf, tasksOf } from "../ends.ts";
import { byCause, collected, declareKind, type Fault, joined, type Kind, merged } from "../kind.ts";
import { NODE, onNode } from "./nodes.ts";
import { SERVICE_KINDS } from "./services.ts";

/** `owner` is the service or standalone container with the option --dns, or empty. `users` are such owners, or else nodes. */
const RESOLVERS = {
  ...NODE,
  resolvers: ["192.0.2.53"],
  found: "does not answer",
  owner: "",
  isService: false,
  users: ["node2"],
};

const resolverFaults = (cluster: Cluster, withFallback: boolean): Fault<typeof RESOLVERS>[] =>
  cluster.nodes.flatMap((node) => {
    const failing =
      node.drift?.resolvers?.filter(({ hasFallback }) => node.isReady && hasFallback === withFallback) ?? [];
    return [...Map.groupBy(failing, ({ taskId }) => taskId)].flatMap(([taskId, own]) => {
      const tasks = node.tasks.filter(({ id }) => taskId === "" || id === taskId);
      if (taskId !== "" && tasks.length === 0) return [];
      const service = taskId && tasks[0]!.service;
      const owner = nameOf(cluster, service || taskId);
      const { found, since } = own[0]!;
      const resolvers = own.map(({ address }) => address);
      const fault = onNode(node, since, {
        resolvers,
        found,
        owner,
        isService: service !== "",
        users: [owner || node.name],
      });
      const ids = tasks.flatMap((task) => [task.id, task.service]);
      return { ...fault, concerns: owner ? ids : [node.id, ...ids] };
    });
  });

const usersText = ({ owner, users }: typeof RESOLVERS): string => `${owner ? "" : "Containers on "}${someOf(users, 2)}`;

const resolverDead = declareKind({
  code: "resolver_dead",
  severity: "wrong",
  example: RESOLVERS,
  title: (args) => `${usersText(args)} can't resolve external names`,
  text({ resolvers: [first, ...others], found, owner }) {
    const rest = others.length === 0 ? "" : `. Queries to ${someOf(others, 2)} fail too`;
    return `The DNS server ${first} of ${owner ? "the option --dns" : "the node's /etc/resolv.conf"} ${found}${rest}`;
  },
  remedy({ resolvers, owner, isService, ssh }) {
    if (isService) return commandLine`tsctl service update --dns-rm ${resolvers[0]!} ${owner}`;
    return owner ? commandLine`tsctl inspect ${owner}` : commandLine`ssh ${ssh} cat /etc/resolv.conf`;
  },
  find: (cluster) => resolverFaults(cluster, false),
  join: (faults) => joined(faults, "users", ({ resolvers, owner }) => `${resolvers} ${owner === ""}`),
});

const resolverSkipped = declareKind({
  ...resolverDead,
  code: "resolver_skipped",
  severity: "advice",
  title: (args) => `${usersText(args)} may resolve external names slowly`,
  find: (cluster) => resolverFaults(cluster, true),
});

/** `service` may be a standalone container. */
const nameUnknown = declareKind({
  code: "name_unknown",
  severity: "wrong",
  example: { service: "web", name: "database", clients: ["web"] },
  explainedBy: SERVICE_KINDS,
  title: ({ clients, name }) => `${someOf(clients, 2)} can't find ${name}`,
  text: () => "Nothing on its networks has this name",
  remedy: ({ service, name }) => commandLine`tsctl net why ${service} ${name}`,
  find: (cluster) =>
    [...cluster.records.lookup].flatMap(([key, { from, name, since }]) => {
      const { service: services, task: tasks } = cluster.records;
      if (!services.get(from)?.desired && !tasks.get(from)?.isWanted) return [];
      const service = nameOf(cluster, from);
      const probed = examined(cluster, { key, client: tasksOf(cluster, from)[0]?.id ?? "", server: "", host: name });
      const meant = cluster.services.filter((each) => each.name === name).map(({ id }) => id);
      return {
        ...probed,
        args: { service, name, clients: [service] },
        since,
        about: services.has(from) ? ["services", service] : ["map"],
        isRefuted: isHarmless(probed),
        affected: [`${service} → ${name}`],
        concerns: [from, ...meant, ...probed.concerns],
        needs: meant,
      };
    }),
  join: (faults) =>
    byCause(faults, ({ args }) => args.name).map((same) => merged(same, { clients: collected(same, "clients") })),
});

export const NAME_KINDS: readonly Kind[] = [resolverDead, resolverSkipped, nameUnknown];
