// What happens on the node, in the words of `docker events`.

import { containerLabels, containerName, type Networks, networkName } from "#engine-api/translate/container/parts.ts";
import { matchesFilters } from "#engine-api/translate/filters.ts";
import { driverToDocker } from "#engine-api/translate/networks.ts";
import type { Event } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { containerHealth, containerState, hasProcess } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { dockerNetworkId } from "#proto/model/network.ts";
import { hasEnded, isStoppedForBackup, isWithdrawn } from "#proto/model/task.ts";
import { isOomKilled } from "#proto/model/task-error.ts";
import { hasLabel } from "#specs/filters.ts";
import { withLatest } from "#specs/image-filters.ts";

export type DockerEvent = {
  readonly Type: string;
  readonly Action: string;
  readonly Actor: { readonly ID: string; readonly Attributes: Readonly<Record<string, string>> };
  readonly scope: "local" | "swarm";
  readonly time: number;
  readonly timeNano: number;
  /** Only for containers and images, from before there were other types. */
  readonly status?: string;
  readonly id?: string;
  readonly from?: string;
};

const MS = 1e6;

/** @param at ms since the epoch */
export const dockerEvent = (
  Type: string,
  Action: string,
  ID: string,
  Attributes: Readonly<Record<string, string>>,
  at: number,
  scope: DockerEvent["scope"] = "local",
): DockerEvent => {
  const isOld = Type === "container" || Type === "image";
  const { image } = Attributes;
  return {
    ...(isOld && { status: Action, id: ID, ...(image !== undefined && { from: image }) }),
    Type,
    Action,
    Actor: { ID, Attributes },
    scope,
    time: Math.floor(at / 1_000),
    timeNano: at * MS,
  };
};

/** An event about a container. @param more attributes besides image, name and labels */
export const containerEvent = (
  task: Task,
  action: string,
  at: number,
  more: Readonly<Record<string, string>> = {},
): DockerEvent => {
  const image = task.spec?.container?.image ?? "";
  const attributes = { ...containerLabels(task), image, name: containerName(task), ...more };
  return dockerEvent("container", action, containerId(task.id), attributes, at);
};

/** An event about an image. @param id name or digest, as Docker has it for the action */
export const imageEvent = (action: string, id: string, at: number, name = id): DockerEvent =>
  dockerEvent("image", action, id, { name }, at);

/** The events for the names of a new image. */
export const tagEvents = (digest: string, names: readonly string[], at: number): DockerEvent[] =>
  names.map((name) => imageEvent("tag", digest, at, withLatest(name)));

/** An event about a volume. @param more attributes besides the driver */
export const volumeEvent = (
  action: string,
  name: string,
  at: number,
  more: Readonly<Record<string, string>> = {},
): DockerEvent => dockerEvent("volume", action, name, { driver: "local", ...more }, at);

/** The event after unused objects of a type were removed. */
export const pruneEvent = (type: string, reclaimedBytes: number, at: number): DockerEvent =>
  dockerEvent(type, "prune", "", { reclaimed: String(reclaimedBytes) }, at);

/** The events of a container's volumes when it starts or ends. */
const mountEvents = (action: "mount" | "unmount", { id, spec }: Task, at: number): DockerEvent[] =>
  (spec?.container?.mounts ?? [])
    .filter(({ type, source }) => type === "volume" && source !== "")
    .map(({ source, target, readOnly }) => {
      const how = action === "mount" && { destination: target, propagation: "", "read/write": String(!readOnly) };
      return volumeEvent(action, source, at, { container: containerId(id), ...how });
    });

/** The ids of the networks on which a container has a process. */
export const connectedNetworks = (task: Task | undefined): string[] =>
  task !== undefined && hasProcess(task) ? task.attachments.map(({ networkId }) => networkId) : [];

/**
 * The events between two states of a container, in order.
 * @param before undefined for a new container
 * @param networks those of both states
 */
export const changesOf = (before: Task | undefined, task: Task, at: number, networks: Networks): DockerEvent[] => {
  const [former, present] = [connectedNetworks(before), connectedNetworks(task)];
  const networkEvent = (action: string, id: string): DockerEvent => {
    const network = networks.get(id);
    const type = driverToDocker(network?.spec?.driver);
    return dockerEvent(
      "network",
      action,
      network === undefined ? id : dockerNetworkId(network),
      { container: containerId(task.id), name: networkName(networks, id), type },
      at,
    );
  };
  const connects = present.filter((id) => !former.includes(id)).map((id) => networkEvent("connect", id));
  const disconnects = former.filter((id) => !present.includes(id)).map((id) => networkEvent("disconnect", id));
  const event = (action: string, more?: Readonly<Record<string, string>>): DockerEvent =>
    containerEvent(task, action, at, more);
  if (before === undefined) {
    const started = hasProcess(task) ? [...mountEvents("mount", task, at), event("start")] : [];
    return [event("create"), ...connects, ...started];
  }
  const events: DockerEvent[] = [];
  if (before.name !== task.name) events.push(event("rename", { oldName: `/${containerName(before)}` }));
  const [formerPid = 0, pid = 0] = [before.status?.pid, task.status?.pid];
  // The agent may have restarted the container between two reports.
  const isRestarted = formerPid > 0 && pid > 0 && formerPid !== pid;
  const [formerKills, kills] = [before.status?.oomKills, task.status?.oomKills];
  if (kills !== undefined && kills.lastAt !== formerKills?.lastAt) events.push(event("oom"));
  if (hasProcess(before) && (!hasProcess(task) || isRestarted)) {
    // An agent that was stopped meanwhile has counted no kills, but finds the one that has ended the container.
    if (kills === undefined && isOomKilled(task)) events.push(event("oom"));
    events.push(...mountEvents("unmount", task, at), event("die", { exitCode: String(task.status?.exitCode ?? 0) }));
  }
  events.push(...disconnects, ...connects);
  const isShutDown = hasEnded(task) && task.desiredState >= TaskState.TASK_SHUTDOWN;
  // A user's restart begins a new run. A restart policy does not.
  const isReplaced = task.run > (before.status?.run ?? 0) && (!hasProcess(task) || isRestarted);
  const isSaved = isStoppedForBackup(before.status) && (!hasProcess(task) || isRestarted) && isWithdrawn(before.status);
  if (hasProcess(before) && (isShutDown || isReplaced || isSaved)) events.push(event("stop"));
  if (hasProcess(task) && (!hasProcess(before) || isRestarted))
    events.push(...mountEvents("mount", task, at), event("start"));
  const [was, is] = [before, task].map((each) => containerState(each) === "paused");
  if (!isRestarted && hasProcess(task) && was !== is) events.push(event(is ? "pause" : "unpause"));
  const health = containerHealth(task);
  if (hasProcess(task) && health !== containerHealth(before) && ["healthy", "unhealthy"].includes(health))
    events.push(event(`health_status: ${health}`));
  return events;
};

/** Types that the managers report. The node itself knows its containers and volumes better. */
export const CLUSTER_TYPES: readonly string[] = ["config", "network", "node", "secret", "service"];

/** Docker has no such events. `changesOf` has the connections to networks on this node. */
const OMITTED_ACTIONS = new Set([
  "connect",
  "disconnect",
  "pending",
  "degraded",
  "recovered",
  "skip",
  "data_lost",
  "open",
]);

/** What Docker reports as an update with these attributes. */
const UPDATES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  update_started: { "updatestate.new": "updating" },
  update_paused: { "updatestate.new": "paused" },
  update_completed: { "updatestate.new": "completed" },
  rollback_started: { "updatestate.new": "rollback_started" },
  rollback_paused: { "updatestate.new": "rollback_paused" },
  rollback_completed: { "updatestate.new": "rollback_completed" },
  down: { "state.new": "down", "state.old": "ready" },
  ready: { "state.new": "ready", "state.old": "down" },
  disconnected: { "state.new": "disconnected", "state.old": "ready" },
  reconnected: { "state.new": "ready", "state.old": "disconnected" },
};

const clusterEvent = (event: Event): DockerEvent => {
  const { type, action, id, name, at, driver, scope } = event;
  if (type === "network") {
    const attributes = { name, type: driverToDocker(driver) };
    if (scope === "swarm") return dockerEvent(type, action, id, attributes, at, scope);
    return dockerEvent(type, action === "remove" ? "destroy" : action, containerId(id), attributes, at);
  }
  const changes = action === "update" ? event.info?.args : UPDATES[action];
  return dockerEvent(type, changes === undefined ? action : "update", id, { name, ...changes }, at, "swarm");
};

/** Translates events of the managers. */
export const clusterEvents = (events: readonly Event[]): DockerEvent[] =>
  events.filter(({ action }) => !OMITTED_ACTIONS.has(action)).map(clusterEvent);

const isObject =
  (type: string) =>
  ({ Type, Actor }: DockerEvent, value: string): boolean =>
    Type === type &&
    (Actor.ID === value || Actor.Attributes.name === value || (value.length >= 4 && Actor.ID.startsWith(value)));

const TESTS: Readonly<Record<string, (event: DockerEvent, value: string) => boolean>> = {
  config: isObject("config"),
  container: isObject("container"),
  daemon: isObject("daemon"),
  // "exec_create: sh" is found with "exec_create" too.
  event: ({ Action }, value) => Action === value || Action.startsWith(`${value}:`),
  image: (event, value) => {
    const { image = "" } = event.Actor.Attributes;
    return isObject("image")(event, value) || image === value || image.split(":", 1)[0] === value;
  },
  label: ({ Actor }, value) => hasLabel(Actor.Attributes, value),
  network: isObject("network"),
  node: isObject("node"),
  plugin: isObject("plugin"),
  scope: ({ scope }, value) => scope === value,
  secret: isObject("secret"),
  service: isObject("service"),
  type: ({ Type }, value) => Type === value,
  volume: isObject("volume"),
};

export const EVENT_FILTERS: readonly string[] = Object.keys(TESTS);

export const matchesEvent = (event: DockerEvent, filters: ReadonlyMap<string, readonly string[]>): boolean =>
  matchesFilters(filters, (name, value) => TESTS[name]!(event, value));
