// The state of the cluster: nodes, networks and tasks as they change, services with their rollout, and the managers.
import { TswarmError } from "#base/errors.ts";
import {
  clusterRecord,
  managerRecord,
  networkRecord,
  nodeRecord,
  serviceRecord,
  taskRecord,
} from "#diagnosis/records/records-of.ts";
import type { Source, SourceContext } from "#diagnosis/sources/sources.ts";
import type { WatchEvent, WatchSelector } from "#proto/gen/control.ts";

const WATCHED = ["node", "network", "service", "task"] as const;
const SELECTORS: WatchSelector[] = WATCHED.map((table) => ({ table, id: "", serviceId: "", nodeId: "" }));

/** How often the managers are asked for their own state. */
const MANAGERS_MS = 3_000;
/** The same until the first complete state, so that the page appears soon. */
const FIRST_MS = 100;
/** The rollouts of services are read again this soon after a change. */
const SERVICES_MS = 500;
/** They can also change with time alone, for example when an update has been stable for long enough. */
const SERVICES_IDLE_MS = 5_000;

/** Stores a changed object. Returns whether the rollout of a service may have changed. */
const store = ({ feed }: SourceContext, { action, object }: WatchEvent): boolean => {
  const changed = object?.object;
  const isRemoved = action === "remove";
  if (changed?.$case === "node") feed.put("node", changed.value.id, isRemoved ? null : nodeRecord(changed.value));
  if (changed?.$case === "network")
    feed.put("network", changed.value.id, isRemoved ? null : networkRecord(changed.value));
  if (changed?.$case === "task") feed.put("task", changed.value.id, isRemoved ? null : taskRecord(changed.value));
  return changed?.$case === "service" || changed?.$case === "task";
};

type Progress = {
  /** The rollout of a service may have changed. */
  isChanged: boolean;
  /** All objects have been received. */
  hasObjects: boolean;
  hasServices: boolean;
};

const loadObjects = async ({ cluster, feed }: SourceContext): Promise<void> => {
  const control = await cluster.control();
  const all = { filters: [] };
  const [{ nodes }, { networks }, { tasks }] = await Promise.all([
    control.listNodes(all),
    control.listNetworks(all),
    control.listTasks(all),
  ]);
  feed.replace(
    "node",
    nodes.flatMap(({ node }) => (node ? [[node.id, nodeRecord(node)] as const] : [])),
  );
  feed.replace(
    "network",
    networks.map((network) => [network.id, networkRecord(network)]),
  );
  feed.replace(
    "task",
    tasks.map((task) => [task.id, taskRecord(task)]),
  );
};

const followObjects = async (context: SourceContext, progress: Progress): Promise<void> => {
  const { cluster, signal } = context;
  const control = await cluster.control();
  for await (const { events } of control.watch({ selectors: SELECTORS, since: undefined }, { signal })) {
    // Everything that changes after the first message arrives as an event.
    if (!progress.hasObjects) await loadObjects(context);
    progress.hasObjects = true;
    for (const event of events) if (store(context, event)) progress.isChanged = true;
  }
  throw new TswarmError("unavailable", "the managers ended the stream of changes");
};

const followServices = async ({ cluster, feed, signal }: SourceContext, progress: Progress): Promise<void> => {
  for (let idleMs = SERVICES_IDLE_MS; !signal.aborted; idleMs += SERVICES_MS) {
    if (progress.isChanged || idleMs >= SERVICES_IDLE_MS) {
      idleMs = 0;
      progress.isChanged = false;
      const { services } = await (await cluster.control()).listServices({ filters: [] });
      const views = services.flatMap((view) => (view.service ? [{ service: view.service, view }] : []));
      feed.replace(
        "service",
        views.map(({ service, view }) => [service.id, serviceRecord(service, view)]),
      );
      progress.hasServices = true;
    }
    await cluster.sleep(SERVICES_MS, signal);
  }
};

const followManagers = async (
  { cluster, feed, signal, isCurrent }: SourceContext,
  progress: Progress,
): Promise<void> => {
  while (!signal.aborted) {
    const status = await (await cluster.quorum()).status({});
    feed.put("cluster", "cluster", clusterRecord(status));
    feed.replace(
      "manager",
      status.members.map((member) => [member.nodeId, managerRecord(member)]),
    );
    const isComplete = progress.hasObjects && progress.hasServices;
    // Without a leader, the other calls wait for an election, and then fail with an error that says what to do.
    if (isComplete && status.leaderNodeId !== "") isCurrent();
    await cluster.sleep(isComplete ? MANAGERS_MS : FIRST_MS, signal);
  }
};

export const stateSource: Source = {
  name: "state",
  read: async (context) => {
    const progress: Progress = { isChanged: false, hasObjects: false, hasServices: false };
    // If one of them fails, all begin again.
    const failed = new AbortController();
    const inner = { ...context, signal: AbortSignal.any([context.signal, failed.signal]) };
    try {
      await Promise.all([
        followObjects(inner, progress),
        followServices(inner, progress),
        followManagers(inner, progress),
      ]);
    } finally {
      failed.abort();
    }
  },
};
