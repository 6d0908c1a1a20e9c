// The filters of each kind of object in the state.

import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import type { FileKind, ReadTx } from "#control-plane/state/types.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { Filter } from "#proto/gen/control.ts";
import {
  type Network,
  type Node,
  NodeAvailability,
  type PortConfig,
  PortProtocol,
  type Service,
  type SharedFile,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";
import {
  CONTAINER_STATES,
  containerHealth,
  containerState,
  HEALTH_NAMES,
  hasExitedWith,
} from "#proto/model/container.ts";
import { isIdPrefix } from "#proto/model/container-id.ts";
import { scopeOf } from "#proto/model/network.ts";
import { nodeRole } from "#proto/model/node.ts";
import { isNameOrId, specName } from "#proto/model/object-names.ts";
import { SERVICE_MODES } from "#proto/model/service.ts";
import { createdAt, isStandalone, observed } from "#proto/model/task.ts";
import { BOOLEANS, hasLabel, isTrue, select } from "#specs/filters.ts";
import { expandExposed } from "#specs/network/exposed-ports.ts";
import { usesImage } from "./images/images.ts";
import { isLeft } from "./networks/networks.ts";
import { resolveTask } from "./references.ts";

const idMatches = (object: { id: string }, value: string): boolean => value !== "" && object.id.startsWith(value);

export const selectNodes = (state: ReadTx, filters: readonly Filter[]): Node[] =>
  select<Node>(state.all("node"), filters, {
    id: idMatches,
    name: (n, v) => specName(n.spec).startsWith(v) || (n.description?.hostname ?? "").startsWith(v),
    role: {
      values: ["manager", "worker"],
      matches: (n, v) => v === nodeRole(n),
    },
    availability: {
      values: ["active", "pause", "drain"],
      matches: (n, v) => n.spec?.availability === NodeAvailability[v.toUpperCase() as keyof typeof NodeAvailability],
    },
    "node.label": (n, v) => hasLabel(n.spec?.annotations?.labels, v),
    label: (n, v) => hasLabel(n.description?.engineLabels, v),
  });

export const selectNetworks = (state: ReadTx, filters: readonly Filter[]): Network[] =>
  select<Network>(state.all("network"), filters, {
    id: ({ id }, value) => isIdPrefix(value, id),
    name: (n, v) => specName(n.spec).includes(v),
    // Lists show "null" for the driver "none" and for config-only networks without a driver, as in Docker.
    driver: {
      values: [...Object.keys(DRIVERS), "null"],
      matches: (n, v) => (n.spec?.driver || "none") === (v === "null" ? "none" : v),
    },
    type: { values: ["builtin", "custom"], matches: (n, v) => v === (n.predefined ? "builtin" : "custom") },
    scope: {
      values: ["swarm", "local"],
      matches: (n, v) => v === scopeOf(n),
    },
    label: (n, v) => hasLabel(n.spec?.annotations?.labels, v),
    dangling: { values: BOOLEANS, matches: (n, v) => isTrue(v) === isDangling(state, n) },
  });

/** A network that a user created and that nothing uses. */
const isDangling = (state: ReadTx, network: Network): boolean =>
  !network.predefined && !network.spec?.ingress && isLeft(state, network);

export const selectFiles = (state: ReadTx, kind: FileKind, filters: readonly Filter[]): SharedFile[] =>
  select<SharedFile>(state.all("file"), filters, {
    id: idMatches,
    name: (f, v) => specName(f.spec).startsWith(v),
    label: (f, v) => hasLabel(f.spec?.annotations?.labels, v),
  }).filter((f) => !f.retired && kindOfFile(f.spec) === kind);

/** Services that are being removed are not listed. */
export const selectServices = (state: ReadTx, filters: readonly Filter[]): Service[] =>
  select<Service>(state.all("service"), filters, {
    id: idMatches,
    name: (s, v) => specName(s.spec).startsWith(v),
    mode: { values: Object.keys(SERVICE_MODES), matches: (s, v) => s.spec?.serviceMode === SERVICE_MODES[v] },
    label: (s, v) => hasLabel(s.spec?.annotations?.labels, v),
  }).filter((s) => !s.pendingDelete);

/** The desired state in Docker's terms. */
const desiredState = (task: Task): "shutdown" | "running" | "accepted" => {
  if (task.desiredState >= TaskState.TASK_COMPLETE) return "shutdown";
  return task.desiredState === TaskState.TASK_RUNNING ? "running" : "accepted";
};

/** All states as lists show them: "running", "failed". */
const STATES: Readonly<Record<string, TaskState>> = Object.fromEntries(
  Object.entries(TaskState).map(([name, state]) => [name.replace(/^TASK_/, "").toLowerCase(), state]),
);

/** `own` has a prefix length ("10.0.0.2/24"), `written` has none. */
const sameAddress = (own: string, written: string): boolean => own.split("/", 1)[0] === written.toLowerCase();

/** `written` is a port or a range, as in "80", "8000-8080" and "53/udp". */
const includesPort = (written: string, port: number, protocol: PortProtocol): boolean => {
  const [, first, last = first, wanted = "tcp"] = /^(\d+)(?:-(\d+))?(?:\/(\w+))?$/.exec(written) ?? [];
  return port >= Number(first) && port <= Number(last) && PortProtocol[wanted.toUpperCase() as "TCP"] === protocol;
};

/** The published ports of the task itself and of its service. */
const portsOf = (state: ReadTx, task: Task): readonly PortConfig[] => [
  ...task.ports,
  ...(state.get("service", task.serviceId)?.ports ?? []),
];

const exposedBy = ({ spec }: Task) => [...expandExposed(spec?.container?.exposedPorts ?? [])];

/**
 * The creation times of the containers that the filters `before` and `since` name, by reference. Throws TswarmError
 * `not_found`.
 */
const referenceTimes = (state: ReadTx, filters: readonly Filter[]): ReadonlyMap<string, number> => {
  const references = filters.filter(({ key }) => key === "before" || key === "since").flatMap(({ values }) => values);
  return new Map(references.map((ref) => [ref, createdAt(resolveTask(state, ref))]));
};

export const selectTasks = (state: ReadTx, filters: readonly Filter[]): Task[] => {
  const times = referenceTimes(state, filters);
  return select<Task>(state.all("task"), filters, {
    id: idMatches,
    name: (t, v) => t.name.startsWith(v),
    service: (t, v) => isNameOrId(v, t.serviceName, t.serviceId),
    node: (t, v) => isNameOrId(v, state.get("node", t.nodeId)?.description?.hostname ?? "", t.nodeId),
    "desired-state": {
      values: ["running", "shutdown", "accepted", "ready"],
      matches: (t, v) => desiredState(t) === (v === "ready" ? "accepted" : v),
    },
    // Whether the task has the latest spec of its service.
    "up-to-date": {
      values: BOOLEANS,
      matches: (t, v) => {
        const service = state.get("service", t.serviceId);
        return service !== undefined && isTrue(v) === isCurrent({ tx: state, service }, t);
      },
    },
    network: (t, v) => {
      const id = state.networkByName(v)?.id ?? v;
      return t.attachments.some((a) => a.networkId === id) || (t.spec?.networks.some((n) => n.target === id) ?? false);
    },
    "current-state": {
      values: Object.keys(STATES),
      matches: (t, v) => observed(t) === STATES[v],
    },
    ip: (t, v) => t.attachments.some((a) => [a.ipv4, a.ipv6].some((ip) => ip !== "" && sameAddress(ip, v))),
    stack: (t, v) => t.stack === v,
    label: (t, v) => hasLabel(t.spec?.container?.labels, v),
    "is-task": { values: BOOLEANS, matches: (t, v) => isTrue(v) === !isStandalone(t) },
    status: { values: CONTAINER_STATES, matches: (t, v) => containerState(t) === v },
    exited: (t, v) => hasExitedWith(t, Number(v)),
    ancestor: (t, v) => t.spec?.container !== undefined && usesImage(t.spec.container, v),
    volume: (t, v) =>
      (t.expanded ?? t.spec?.container)?.mounts.some(({ source, target }) => source === v || target === v) ?? false,
    publish: (t, v) => portsOf(state, t).some(({ published, protocol }) => includesPort(v, published, protocol)),
    expose: (t, v) =>
      [...portsOf(state, t), ...exposedBy(t)].some(({ target, protocol }) => includesPort(v, target, protocol)),
    before: (t, v) => createdAt(t) < times.get(v)!,
    since: (t, v) => createdAt(t) > times.get(v)!,
    health: { values: HEALTH_NAMES, matches: (t, v) => containerHealth(t) === v },
  });
};
