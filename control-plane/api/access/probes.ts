// Decides which probes a viewer or deployer may send. A probe from a node or proxy passes rules that trust this sender, so it may
// only be a lookup or a request for one of the user's routes.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Probe, ProbeKind } from "#proto/gen/control.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Node, Service } from "#proto/gen/types.ts";
import { wildcardOf } from "#proto/model/certificate.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { isProxyId, PROXY_PORTS, routedPorts, routesOf } from "#proto/model/route.ts";
import { isLive } from "#proto/model/task.ts";
import { serviceIssues, taskIssues } from "./admit.ts";
import type { Asking } from "./rules.ts";

const HOST = /^[a-z0-9_.-]+$/;
const PATH = /^\/[!-~]*$/;
const HEADER_VALUE = /^[ -~]*$/;

/** The agent writes these texts into the request as they are. */
const isOneRequest = ({ dialogue, httpPath }: Probe): boolean =>
  dialogue !== undefined &&
  !dialogue.tunnel &&
  dialogue.forwarded === undefined &&
  PATH.test(httpPath) &&
  HEADER_VALUE.test(dialogue.cookie ?? "");

const isPlainLookup = ({ kind, port, dialogue, dnsName }: Probe): boolean =>
  kind === ProbeKind.PROBE_RESOLVE && port === 0 && dialogue === undefined && dnsName === undefined;

const servesPath = ({ path }: Route, asked: string): boolean =>
  asked.startsWith(path) && ["", "/", "?"].includes(asked.charAt(path.length));

/** Where a proxy fails, another program may have its ports. */
const addressesOfProxy = ({ proxy, status, description }: Node): string[] =>
  proxy && description?.proxy?.error === "" ? [status?.addr ?? "", ...(description.floating?.addresses ?? [])] : [];

/** The addresses and ports to which the proxies send the requests for a service, as "ADDRESS PORT". */
const backendsOf = (state: ReadTx, service: Service, isCounted: (taskId: string) => boolean): string[] =>
  state
    .tasksOfService(service.id)
    .flatMap((task) => (isLive(task) && isCounted(task.id) ? task.attachments : []))
    .flatMap(({ networkId, ipv4, ipv6 }) => (state.get("network", networkId)?.spec?.ingress ? [ipv4, ipv6] : []))
    .flatMap((prefix) => routedPorts(routesOf(service)).map((port) => `${prefix.split("/", 1)[0]} ${port}`));

export const isFromNode = ({ taskId }: Probe): boolean => taskId === "" || isProxyId(taskId);

/** Returns a function that remembers its answers, because a diagnosis sends many probes at once. */
export const ownProbes = ({ scope, state, isDeployer }: Asking): ((probe: Probe) => boolean) => {
  const tasks = new Map<string, boolean>();
  const isOwnTask = (id: string): boolean => {
    const task = state.get("task", id);
    if (task === undefined || !scope.hasStack(task.stack)) return false;
    if (!tasks.has(id)) tasks.set(id, !isDeployer || taskIssues(scope, task).length === 0);
    return tasks.get(id)!;
  };
  const isOwnOverlay = (vni: number): boolean =>
    Iterator.from(state.all("network")).some((network) => network.vni === vni && scope.hasStack(stackOf(network)));

  const services = new Map<string, boolean>();
  const isOwnService = (service: Service): boolean => {
    if (!scope.hasStack(stackOf(service))) return false;
    if (!services.has(service.id)) services.set(service.id, serviceIssues(scope, service.spec!).length === 0);
    return services.get(service.id)!;
  };

  /** None if another stack has a route for the host. Its wildcard counts, because a proxy may not know a new route yet. */
  const ownRoutes = (asked: string): Route[] => {
    const hosts = [asked, wildcardOf(asked) ?? asked];
    const serving = hosts.flatMap((host) => state.servicesByHost(host));
    const isOwn = HOST.test(asked) && serving.every(isOwnService);
    return isOwn ? serving.flatMap(routesOf).filter(({ host }) => hosts.includes(host)) : [];
  };

  let proxies: ReadonlySet<string> | undefined;
  const asksOwnRoute = ({ target, port, httpPath, dialogue }: Probe): boolean => {
    proxies ??= new Set([...state.all("node")].flatMap(addressesOfProxy));
    const isProxy = proxies.has(target) && PROXY_PORTS.includes(port);
    return isProxy && ownRoutes(dialogue!.host).some((route) => servesPath(route, httpPath));
  };

  let backends: ReadonlySet<string> | undefined;
  const asksOwnBackend = ({ target, port }: Probe): boolean => {
    backends ??= new Set(
      state
        .routedServices()
        .filter((service) => scope.hasStack(stackOf(service)))
        .flatMap((service) => backendsOf(state, service, isOwnTask)),
    );
    return backends.has(`${target} ${port}`);
  };

  return (probe) => {
    const { kind, taskId, station, target } = probe;
    if (scope.seesAll) return true;
    if (station?.vni) return kind === ProbeKind.PROBE_STATION && isOwnOverlay(station.vni);
    // The agent injects this packet behind the rules that keep a container from forging its address.
    if (!isFromNode(probe)) return kind !== ProbeKind.PROBE_ARRIVAL && isOwnTask(taskId);
    if (taskId === "" && isPlainLookup(probe)) return ownRoutes(target).length > 0;
    if (kind !== ProbeKind.PROBE_TCP || station !== undefined || target === "") return false;
    return taskId === "" ? isOneRequest(probe) && asksOwnRoute(probe) : asksOwnBackend(probe);
  };
};
