// From the two ends as `tsctl net why` takes them to paths. Pure.

import { fieldError } from "#base/errors.ts";
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { nodeOf } from "#diagnosis/paths/model/cluster-view.ts";
import { type End, findClient, findEnd } from "#diagnosis/paths/model/ends.ts";
import type { Routing } from "#diagnosis/paths/model/path.ts";
import {
  type Client,
  hasAddress,
  MOST_BACKENDS,
  nodeAt,
  type Path,
  pathOf,
  spread,
} from "#diagnosis/paths/model/path.ts";
import { hostOf } from "#diagnosis/paths/model/route-request.ts";
import { canonicalAddress, contains, familyOf, isAddress } from "#net/model/cidr.ts";
import { nodeName, stackOf } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";
import { parseTarget, TARGET_EXAMPLES } from "#specs/network/target.ts";

const MOST_CLIENTS = 24;
/** Of a client and a backend. */
const MOST_PAIRS = 96;
const NO_CLIENTS = ["0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/127", "ff00::/8"];

/** The tasks of a service, or the node itself. A service without running tasks has its newest one as the client. */
export const clientsOf = (cluster: ClusterView, end: Exclude<End, { kind: "outside" }>): Client[] => {
  if (end.kind === "node") return [{ name: end.name, node: end.node }];
  const running = end.tasks.filter(isStarted).sort((a, b) => a.slot - b.slot);
  const tasks = running.length > 0 ? running : end.tasks.slice(-1);
  return tasks.map((task) => {
    // A container may use the network namespace of another.
    const owner = task.networkOwner === "" ? undefined : cluster.tasks.find(({ id }) => id === task.networkOwner);
    return {
      name: task.name,
      task: owner ? { ...task, attachments: owner.attachments } : task,
      node: nodeOf(cluster, task),
    };
  });
};

/** A WebSocket begins with a request for this URL. Other targets stay as they are. */
export const asHttp = (target: string): string => target.replace(/^ws(s?):\/\//, "http$1://");

/** A target, or a URL of HTTP or of a WebSocket. Throws `invalid`. */
export const parseRequest = (text: string): Pick<Path, "to" | "httpPath" | "httpsPath" | "tls" | "isWebSocket"> => {
  if (asHttp(text) !== text) return { ...parseRequest(asHttp(text)), isWebSocket: true };
  const url = /^https?:\/\//.test(text) ? URL.parse(text) : null;
  const isHttp = url?.protocol === "http:";
  const to = parseTarget(url ? `${url.hostname}:${url.port || (isHttp ? 80 : 443)}` : text);
  if (to === undefined) throw fieldError("invalid", "to", `"${text}" is no target`, TARGET_EXAMPLES);
  if (isHttp) return { to, httpPath: url.pathname + url.search };
  if (url) return { to, tls: "required", httpsPath: url.pathname + url.search };
  return to.protocol === "tcp" && to.port === 443 ? { to, tls: "likely" } : { to };
};

/** Like `findEnd`, and also knows the further addresses of nodes. */
const targetOf = (cluster: ClusterView, host: string, stack: string, client?: Client): End => {
  const end = findEnd(cluster, host, stack, client?.task);
  if (end.kind !== "outside" || !isAddress(host)) return end;
  const node = nodeAt(cluster, host, client);
  return node === undefined ? end : { kind: "node", name: nodeName(node), node };
};

const noClient = (source: string): Error =>
  fieldError("invalid", "from", `"${source}" is no address of a client outside`, "Write it like outside:203.0.113.7");

/** The address in "outside:ADDRESS", "" for "outside", and undefined for other clients. Throws `invalid`. */
export const outsideSource = (cluster: ClusterView, from: string): string | undefined => {
  const [written, source = ""] = /^outside(?::\[?(.*?)\]?)?$/.exec(from) ?? [];
  // A service may have this name.
  if (written === undefined || findEnd(cluster, from).kind !== "outside") return undefined;
  if (source === "") return "";
  if (!isAddress(source) || NO_CLIENTS.some((prefix) => contains(prefix, source))) throw noClient(source);
  return canonicalAddress(source);
};

const fromOutside = (
  cluster: ClusterView,
  name: string,
  source: string,
  request: Pick<Path, "to" | "httpPath" | "tls">,
): Path => {
  const { to } = request;
  const end = targetOf(cluster, to.host, "");
  const isName =
    end.kind === "outside" && !isAddress(to.host) && request.httpPath === undefined && request.tls !== "required";
  const forRoute = isName ? `. For a route, write its URL: ${to.port === 80 ? "http" : "https"}://${to.host}` : "";
  if (end.kind !== "node" || to.protocol === "icmp")
    throw fieldError(
      "invalid",
      "to",
      "a client outside connects to a port of a node",
      `Write NODE:PORT, such as node1:8080${forRoute}`,
    );
  const path = pathOf({ cluster, client: { name, node: end.node, outside: source }, ...request, end });
  if (source === "") return path;
  if (hasAddress(end.node, source)) throw noClient(source);
  if (familyOf(source) !== familyOf(path.host))
    throw fieldError(
      "invalid",
      "to",
      `the client has an IPv${familyOf(source)} address`,
      `Write such an address of ${end.name}`,
    );
  return path;
};

/** Of a large service, takes some tasks on as many nodes as possible. Throws `invalid` or `not_found`. */
export const pathsBetween = (cluster: ClusterView, from: string, to: string): Path[] => {
  const request = parseRequest(to);
  const outside = outsideSource(cluster, from);
  if (outside !== undefined) return [fromOutside(cluster, from, outside, request)];
  const source = findClient(cluster, from);
  const stack = source.kind === "tasks" && source.service !== undefined ? stackOf(source.service) : "";
  const all = spread(clientsOf(cluster, source), ({ node }) => node?.id);
  const clients = all.slice(0, MOST_CLIENTS);
  const count = Math.min(Math.floor(MOST_PAIRS / clients.length), MOST_BACKENDS);
  return clients.map((client, i) =>
    pathOf({
      cluster,
      client,
      ...request,
      end: targetOf(cluster, request.to.host, stack, client),
      sample: { first: i * count, count },
      otherClients: all.length - clients.length,
    }),
  );
};

/** For the program of a container on the network `host`, the name of a service is an outside name. */
export const asProgramSees = (path: Path): Path => {
  const { client, to, end } = path;
  if (!client.task || !path.usesNode || end.kind !== "tasks" || isAddress(to.host)) return path;
  return pathOf({ ...path, end: { kind: "outside", name: to.host }, namesake: end });
};

const MOST_ROUTE_CLIENTS = 4;

/** The paths through the proxies, from some tasks on as many nodes as possible. Throws `invalid` or `not_found`. */
export const pathsToRoute = (cluster: ClusterView, routing: Routing, from: string, url: URL, stack = ""): Path[] => {
  const outside = outsideSource(cluster, from);
  const inside = () => spread(clientsOf(cluster, findClient(cluster, from, stack)), ({ node }) => node?.id);
  const clients =
    outside === undefined ? inside().slice(0, MOST_ROUTE_CLIENTS) : [{ name: from, node: undefined, outside }];
  const [end, viaProxy] = [{ kind: "outside", name: hostOf(url) } as const, { ...routing, url }];
  return clients.map((client) => pathOf({ cluster, client, ...parseRequest(url.href), end, viaProxy }));
};
