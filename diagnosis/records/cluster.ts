// Joins the records to what the views show: objects with their names, tasks and state.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Records } from "./changes.ts";
import type { ClusterRecord, EventRecord, ServiceRecord, SourceName, SourceRecord } from "./records.ts";
import { type Look, type Slot, slotsOf } from "./slots.ts";
import { count } from "./text.ts";

export type Status = "ok" | "change" | "wrong";

export type Task = Slot & { readonly service: string; readonly node: string };

export type Service = Readonly<ReturnType<typeof makeServices>[number]>;
export type Node = Readonly<ReturnType<typeof makeNodes>[number]>;
export type Network = Readonly<ReturnType<typeof makeNetworks>[number]>;

export type Cluster = {
  /** ms, clock of the server: when this state was sent */
  readonly now: number;
  /** All nodes, services, networks and tasks are known. Before that, lists would look as if some were missing. */
  readonly isComplete: boolean;
  readonly about: ClusterRecord | undefined;
  readonly nodes: readonly Node[];
  readonly services: readonly Service[];
  readonly networks: readonly Network[];
  /** One for each slot, and the standalone containers. */
  readonly tasks: readonly Task[];
  /** Newest first. */
  readonly events: readonly EventRecord[];
  readonly records: Records;
  readonly sources: ReadonlyMap<string, SourceRecord>;
};

/** "6 tasks of 2 services on 3 nodes, and 1 standalone container" */
export const sizeText = ({ tasks: all, services, nodes }: Cluster): string => {
  const tasks = all.filter(({ task }) => !task.isVpnClient);
  const standalone = tasks.filter(({ service }) => service === "").length;
  const text = `${count(tasks.length - standalone, "task")} of ${count(services.length, "service")} on ${count(nodes.length, "node")}`;
  return standalone === 0 ? text : `${text}, and ${count(standalone, "standalone container")}`;
};

/** What tsctl calls the node with this name on the page. Other names are returned as they are. */
export const nodeRef = (cluster: Cluster | undefined, name: string): string =>
  cluster?.nodes.find((node) => node.name === name)?.ref ?? name;

const HUES = 4;

const byName = <T extends { readonly name: string }>(items: T[]): T[] =>
  items.sort((a, b) => naturalOrder(a.name, b.name));

const statusOfService = (record: ServiceRecord, tasks: readonly Slot[]): Status => {
  const isFailing = tasks.some(({ look }) => look === "failed");
  if (isFailing || record.hasFailed || record.update?.isPaused) return "wrong";
  if (record.isBetweenRuns) return "ok";
  const isChanging =
    record.update?.endedAt === 0 || record.waits !== undefined || tasks.some(({ look }) => look === "starting");
  // Old tasks of a job are removed, but still counted as completed.
  return isChanging || Math.max(tasks.length, record.running + record.completed) < record.desired ? "change" : "ok";
};

/** Some tasks on a lost node are not replaced, such as those of global services. Their last state says nothing. */
const knownLook = ({ look, task }: Slot, { node: nodes }: Records): Look =>
  task.state === "running" && nodes.get(task.node)?.isReady === false ? "unknown" : look;

const makeServices = ({ service: services, usage }: Records, tasksOf: ReadonlyMap<string, Task[]>) =>
  byName(
    [...services].map(([id, record]) => {
      const tasks = tasksOf.get(id) ?? [];
      const failed = tasks.find(({ look, error }) => look === "failed" && error !== "");
      return {
        ...record,
        id,
        tasks,
        status: statusOfService(record, tasks),
        isUpdating: record.update?.endedAt === 0,
        /** The most frequent reason why tasks don't run. */
        error: failed?.error ?? record.reasons[0] ?? "",
        usage: usage.get(id),
      };
    }),
  );

const makeNodes = ({ node: nodes, manager, usage, drift }: Records, tasks: readonly Task[]) => {
  const namesakes = Map.groupBy(nodes.values(), ({ name }) => name);
  const tasksOf = Map.groupBy(tasks, ({ node }) => node);
  return byName(
    [...nodes].map(([id, record]) => {
      // Two hosts may have the same name. The page needs different ones, because they are part of its links.
      const ref = namesakes.get(record.name)!.length === 1 ? record.name : id.slice(0, 6);
      const isWrong = record.problem !== "" || (drift.get(id)?.differences.length ?? 0) > 0;
      return {
        ...record,
        id,
        /** What tsctl calls it. */
        ref,
        name: ref === record.name ? ref : `${record.name} (${ref})`,
        tasks: tasksOf.get(id) ?? [],
        status: (isWrong ? "wrong" : "ok") as Status,
        manager: manager.get(id),
        usage: usage.get(id),
        drift: drift.get(id),
      };
    }),
  );
};

const makeNetworks = ({ network: networks, addresses, service: services }: Records, tasks: readonly Task[]) => {
  const attachments = tasks.flatMap((task) => Object.keys(task.task.addresses).map((id) => ({ id, task })));
  const members = Map.groupBy(attachments, ({ id }) => id);
  // Networks without subnets, such as that of the host, connect nothing.
  const shown = [...networks].filter(([, { subnets }]) => subnets.length > 0);
  const isBuiltIn = ([, { isPredefined, isIngress }]: (typeof shown)[number]): boolean => isPredefined || isIngress;
  // In the order of their creation, a network keeps its place and colour when others are added.
  const ordered = shown.sort(
    (a, b) => Number(isBuiltIn(a)) - Number(isBuiltIn(b)) || a[1].createdAt - b[1].createdAt || (a[0] < b[0] ? -1 : 1),
  );
  /** Networks that nobody uses are not on the map, and need no colour. */
  const used = new Set([...services.values()].flatMap((service) => service.networks));
  const coloured = ordered.filter((entry) => used.has(entry[0]) && !isBuiltIn(entry)).map(([id]) => id);
  return ordered.map(([id, record]) => {
    const own = members.get(id)?.map(({ task }) => task) ?? [];
    const hue = coloured.indexOf(id) + 1;
    return {
      ...record,
      id,
      /** The number of its colour, 1 to 4. All others are grey: 0. */
      hue: hue <= HUES ? hue : 0,
      tasks: own,
      nodes: new Set(own.flatMap(({ node }) => node || [])).size,
      addresses: addresses.get(id),
    };
  });
};

/** @param now ms, clock of the server */
export const clusterOf = (records: Records, now: number): Cluster => {
  const byService = Map.groupBy(records.task, ([, { service }]) => service);
  const tasksOf = new Map<string, Task[]>();
  for (const [id, all] of byService) {
    const slots = slotsOf(records.service.get(id), all, now);
    tasksOf.set(
      id,
      slots
        .map((slot) => ({ ...slot, look: knownLook(slot, records), service: id, node: slot.task.node }))
        .sort((a, b) => a.task.slot - b.task.slot || naturalOrder(a.task.name, b.task.name)),
    );
  }
  const tasks = [...tasksOf.values()].flat();
  return {
    now,
    isComplete: (records.source.get("state")?.at ?? 0) > 0,
    about: records.cluster.get("cluster"),
    nodes: makeNodes(records, tasks),
    services: makeServices(records, tasksOf),
    networks: makeNetworks(records, tasks),
    tasks,
    events: [...records.event.values()].reverse(),
    records,
    sources: records.source,
  };
};

const STALE_MS = 10_000;

export type OldData = { readonly name: SourceName; readonly ageMs: number; readonly reason: string };

/**
 * The sources whose data is older than it should be. Only "state" if that is one of them, because everything else depends on
 * it. Short interruptions, such as a change of the leader, are not worth mentioning.
 */
export const oldData = ({ sources }: Pick<Cluster, "sources">, now: number): OldData[] => {
  const old = [...sources].flatMap(([name, { at, error }]): OldData[] => {
    // Some sources have news only twice a minute. The state has them all the time while there is a connection.
    const isLate = at > 0 && now - at > STALE_MS && (error !== "" || name === "state");
    return isLate ? [{ name: name as SourceName, ageMs: now - at, reason: error }] : [];
  });
  const state = old.find(({ name }) => name === "state");
  return state === undefined ? old : [state];
};
