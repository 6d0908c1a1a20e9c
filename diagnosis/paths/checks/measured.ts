// Checks of what the probes have measured: names, listening programs, connections and the size of packets.

import { isSameName } from "#base/text/same-name.ts";
import {
  addressesOf,
  type Check,
  connectClient,
  isAnswered,
  milliseconds,
  named,
  nodeNameOf,
  outcomeText,
  ownNode,
  type Problem,
  problem,
  targetText,
} from "#diagnosis/paths/checks/check.ts";
import { listeners } from "#diagnosis/paths/checks/sockets.ts";
import { addressOn, commonNetworks, networkNamed } from "#diagnosis/paths/cluster-view.ts";
import { backendsOf, destination, type Path, publishedFor } from "#diagnosis/paths/path.ts";
import { isLoopback } from "#net/model/cidr.ts";

/** Why a name has no address, although it belongs to something in the cluster. */
const unresolved = (path: Path): Problem => {
  const { cluster, client: from, to, end } = path;
  const aliased = end.kind === "tasks" ? (end.service?.spec?.task?.networks ?? []) : [];
  const places = aliased
    .filter(({ aliases }) => aliases.some((alias) => isSameName(alias, to.host)))
    .map(({ target }) => networkNamed(cluster, target));
  if (places.length === 0)
    return problem(`${from.name} can't resolve ${to.host}`, "docs/reference/names.md lists the names of services");
  return problem(
    `"${to.host}" is an alias of ${end.name} only on ${named(places)}, where ${from.name} is not`,
    `Use the name ${end.name}, or connect them: ${connectClient(path, places[0]!)}`,
  );
};

export const name: Check = (path, results) => {
  const { client: from, to, end } = path;
  const result = results.get("connect");
  if (from.task === undefined || end.kind === "node" || publishedFor(path) !== undefined) return undefined;
  if (result === undefined || result.outcome === "failed" || result.addresses[0] === to.host) return undefined;
  const found = result.addresses;
  if (found.length === 0 && end.kind === "tasks") return unresolved(path);
  if (found.length === 0 && result.outcome !== "unresolved")
    return problem(
      `the resolvers of ${from.name} don't answer`,
      "Check /etc/resolv.conf of the node, or the service's option --dns",
    );
  if (found.length === 0) return problem(`the resolvers of ${from.name} don't know ${to.host}`, "Correct the name");
  const foreign = end.kind === "tasks" ? found.find((address) => !addressesOf(end).has(address)) : undefined;
  if (foreign === undefined) return `${to.host} is ${named(found)}`;
  return problem(
    `in ${from.name}, the name ${to.host} leads to ${foreign}, which is no address of ${end.name}`,
    "Look for another service with this name, and for the option --host",
  );
};

export const listening: Check = (path, results) => {
  const { cluster, to, client: from } = path;
  if (to.protocol === "icmp") return undefined;
  const { tasks: backends, port } = backendsOf(path);
  for (const task of backends) {
    const result = results.get(`${task.id} sockets`);
    // Containers continue when their agent is not running, so this says nothing about the connection.
    if (result?.outcome !== "answered") continue;
    const onPort = listeners(result, path, port);
    const where = `port ${port}/${to.protocol}`;
    if (onPort.length === 0) {
      const others = [
        ...new Set(
          listeners(result, path)
            .filter((s) => !isLoopback(s.address))
            .map((s) => s.port),
        ),
      ];
      return problem(
        `no program in ${task.name} listens on ${where}${others.length === 0 ? "" : `, only on ${named(others.map(String))}`}`,
        others.length === 0
          ? `See \`tsctl service logs ${task.name}\``
          : "Correct the port, or the settings of the program",
      );
    }
    const used = from.task && addressOn(task, commonNetworks(cluster, from.task, task));
    const addresses = onPort.map(({ address }) => address);
    if (addresses.some((address) => address === "" || address === used || (used === undefined && !isLoopback(address))))
      continue;
    return problem(
      `the program in ${task.name} listens on ${where} only at ${named(addresses)}, where others can't reach it`,
      "Let it listen on 0.0.0.0",
    );
  }
  return backends.length === 0 ? undefined : `on port ${port}/${to.protocol}`;
};

export const outside: Check = (path, results) => {
  const { client: from, end, to } = path;
  const result = results.get("connect");
  if (end.kind !== "outside" || result === undefined || isAnswered(result)) return undefined;
  const target = targetText(path);
  const fromNode = results.get("from node");
  if (fromNode === undefined || !isAnswered(fromNode))
    return problem(
      `${target} ${outcomeText(result)}${fromNode === undefined ? "" : `, also for ${ownNode(path)} itself`}`,
      result.outcome === "refused"
        ? `Check whether a program listens on port ${to.port} there`
        : "Check the target, and the routes and firewalls on the way to it",
    );
  return problem(
    `${ownNode(path)} reaches ${target}, but for ${from.name} it ${outcomeText(result)}`,
    `See whether a firewall blocks containers: \`tsctl net doctor --node ${ownNode(path)}\``,
  );
};

export const connection: Check = (path, results) => {
  const { host, port } = destination(path);
  const text = port === 0 ? host : `${host}:${port}`;
  const result = results.get("connect");
  const failing = backendsOf(path).tasks.find(({ id }) => !isAnswered(results.get(`${id} connect`) ?? result));
  if (isAnswered(result) && failing === undefined)
    return result!.outcome === "silent" ? "sent" : milliseconds(result!.rttUs);
  const told = isAnswered(result) ? results.get(`${failing!.id} connect`)! : result!;
  return problem(
    `${isAnswered(result) ? failing!.name : text} ${outcomeText(told)}`,
    "Check the firewalls of the nodes, and see `tsctl net doctor`",
  );
};

export const packetSize: Check = (path, results) => {
  const whole = results.get("mtu");
  if (whole !== undefined && whole.bytes > 0 && !isAnswered(whole))
    return problem(
      `packets of more than ${whole.bytes} bytes from ${path.client.name} to ${path.to.host} are lost`,
      `Set the MTU of the client's network to ${whole.bytes}`,
    );
  let largest = whole?.bytes ?? 0;
  for (const task of backendsOf(path).tasks) {
    const size = results.get(`${task.id} mtu`);
    // Without an answer to any size, the target does not answer pings, which says nothing about the size.
    if (size === undefined || size.bytes === 0) continue;
    largest = Math.max(largest, size.bytes);
    if (isAnswered(size)) continue;
    const lost = `packets of more than ${size.bytes} bytes from ${path.client.name} to ${task.name} are lost, although the network permits ${size.mtu}`;
    const underlay = results.get(`${task.id} node mtu`);
    if (underlay === undefined || isAnswered(underlay) || underlay.bytes === 0)
      return problem(lost, "Create the network with a smaller MTU: `tsctl network create --opt mtu=…`");
    return problem(
      lost,
      `The path between ${ownNode(path)} and ${nodeNameOf(path, task)} carries ${underlay.bytes} bytes. Set the MTU of ` +
        `their interfaces to that: \`ip link set dev INTERFACE mtu ${underlay.bytes}\``,
    );
  }
  return largest === 0 ? undefined : `up to ${largest} bytes`;
};
