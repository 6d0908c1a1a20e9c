// What the map shows: rows that talk to each other over networks, and columns with the tasks of the rows. Rows are
// services and columns are nodes, or the other way round.
import { naturalOrder } from "#base/text/natural-order.ts";
import type { Cluster, Node, Service, Status, Task } from "#diagnosis/records/cluster.ts";
import type { FlowRecord } from "#diagnosis/records/records.ts";
import { isWithoutNode, type Look } from "#diagnosis/records/slots.ts";
import { count, percent, short, shortImage, size } from "#diagnosis/records/text.ts";

/** The row for hosts outside of the cluster. No service can have this name. */
export const OUTSIDE = "*";
/** The name of a row by its key. */
export const rowName = (key: string): string => (key === OUTSIDE ? "outside" : key);

/** The band of published ports, which is no network. */
export const PORTS = "*";

export type MapRow = {
  readonly key: string;
  readonly name: string;
  readonly text: string;
  /** More lines, if there is room. */
  readonly more: readonly string[];
  readonly status: Status;
  /** Ids of networks, and PORTS. */
  readonly networks: ReadonlySet<string>;
  /** Its tasks by column. */
  readonly cells: ReadonlyMap<string, readonly Task[]>;
};

export type MapColumn = {
  readonly key: string;
  readonly name: string;
  readonly text: string;
  readonly isWrong: boolean;
};

export type MapFlow = {
  /** "FROM>TO" */
  readonly key: string;
  readonly from: string;
  /** One row. Only when they are drawn, some flows have many. */
  readonly to: readonly string[];
  readonly network: string;
  /** 0: several */
  readonly port: number;
  readonly protocol: string;
  /** New connections per second, or Mbit/s between nodes. */
  readonly rate: number;
  /** Bytes per second, in both directions. */
  readonly traffic: number;
  /** The same in packets. */
  readonly packets: number;
  /** 0: unknown */
  readonly rttMs: number;
  /** Connections fail. */
  readonly isWrong: boolean;
  /** Where they fail, and why. */
  readonly place: string;
  readonly reason: string;
  /** It has no direction. */
  readonly isMutual: boolean;
};

export type MapModel = {
  readonly by: "service" | "node";
  readonly rows: readonly MapRow[];
  readonly columns: readonly MapColumn[];
  readonly flows: readonly MapFlow[];
  /** What each row sends and receives on each network, if there are too many pairs to draw flows. */
  readonly loads: ReadonlyMap<string, ReadonlyMap<string, number>>;
  /** Too many rows for numbers and single tasks. */
  readonly isLarge: boolean;
};

export const MANY_ROWS = 20;

const cellsOf = (tasks: readonly Task[], columnOf: (task: Task) => string | undefined): Map<string, Task[]> =>
  Map.groupBy(
    tasks.filter((task) => columnOf(task) !== undefined),
    (task) => columnOf(task)!,
  );

const nameOf = (items: readonly { readonly id: string; readonly name: string }[]): ReadonlyMap<string, string> =>
  new Map(items.map(({ id, name }) => [id, name]));

const serviceText = (service: Service): string => {
  const { tasks, desired, running, completed, image, isUpdating, updated, status } = service;
  const waiting = tasks.filter(isWithoutNode).length;
  const failed = tasks.filter(({ look }) => look === "failed").length - waiting;
  if (failed > 0) return `${running}/${desired} · ${count(failed, "fails", "fail")}`;
  if (waiting > 0) return `${running}/${desired} · ${count(waiting, "waits", "wait")}`;
  if (isUpdating) return `${updated}/${desired} have ${shortImage(image)}`;
  if (status === "wrong") return `${running}/${desired} · wrong`;
  return `${running}/${desired} · ${completed > 0 ? `${completed} completed` : shortImage(image)}`;
};

const nodeText = ({ isReady, state, manager, role, drift, availability }: Node): string => {
  if (!isReady) return state;
  if (drift && drift.differences.length > 0)
    return drift.differences.every(({ path }) => path) ? "packet loss" : "drifted";
  if (availability !== "active") return availability === "drain" ? "drained" : "paused";
  return manager?.isLeader ? "leader" : role;
};

/** ":5432", ":53/udp", or nothing for several ports. */
export const portText = ({ port, protocol }: Pick<MapFlow, "port" | "protocol">): string => {
  if (port === 0) return "";
  return protocol === "udp" ? `:${port}/udp` : `:${port}`;
};

/** No two flows of a map have the same. */
export const flowId = (flow: MapFlow): string =>
  `${flow.key} ${flow.network} ${portText(flow)}${flow.isWrong ? " fails" : ""}`;

type Measured = Pick<MapFlow, "rate" | "traffic" | "packets" | "rttMs">;

/** What all these flows exchange, with the round trip of the first one that has any. */
export const sumOf = (flows: readonly Measured[]): Measured => {
  const total = (field: "rate" | "traffic" | "packets"): number => flows.reduce((sum, flow) => sum + flow[field], 0);
  const rttMs = flows.find((flow) => flow.rttMs > 0)?.rttMs ?? 0;
  return { rate: total("rate"), traffic: total("traffic"), packets: total("packets"), rttMs };
};

/** Flows that fail come first. Rates don't matter, so a flow keeps its place in a list. */
export const flowOrder = (a: MapFlow, b: MapFlow): number =>
  Number(b.isWrong) - Number(a.isWrong) || naturalOrder(a.key, b.key) || a.port - b.port;

/** "12 connections, 340 packets and 1.2 MB a second, round trip 0.31 ms" */
export const exchangeText = (flows: readonly MapFlow[]): string => {
  const { rate, traffic, packets, rttMs } = sumOf(flows);
  const hasConnections = flows.some(({ protocol }) => protocol === "tcp");
  const connections = hasConnections ? `${short(rate)} ${rate === 1 ? "connection" : "connections"}, ` : "";
  const roundTrip = rttMs === 0 ? "" : `, round trip ${Number(rttMs.toPrecision(2))} ms`;
  return `${connections}${short(packets)} packets and ${size(traffic)} a second${roundTrip}`;
};

/** The number on its arrow. Traffic between nodes can be anything from bytes to gigabytes, so it needs a prefix. */
export const flowNumber = ({ isMutual, rate, traffic }: MapFlow): string =>
  isMutual ? size(traffic).replace(/ (\w?)B$/, "$1") : short(rate);

/** "web → db:5432 · 12 connections, …" */
export const flowTitle = (flow: MapFlow): string => {
  const { from, to, rate, isMutual, isWrong, reason } = flow;
  const ends = `${rowName(from)} ${isMutual ? "↔" : "→"} ${to.map(rowName).join(", ")}${portText(flow)}`;
  if (isWrong) return `${ends} · ${short(rate)}/s fail: ${reason}`;
  return `${ends} · ${exchangeText([flow])}`;
};

/** One flow for the connections of each pair, and another one for those that fail. */
const flowsOfServices = (cluster: Cluster): MapFlow[] => {
  const names = nameOf(cluster.services);
  const nodes = nameOf(cluster.nodes);
  const rowOf = (id: string): string => (id === "" ? OUTSIDE : (names.get(id) ?? OUTSIDE));
  const toFlow = (flow: FlowRecord, isWrong: boolean): MapFlow => ({
    key: `${rowOf(flow.from)}>${rowOf(flow.to)}`,
    from: rowOf(flow.from),
    to: [rowOf(flow.to)],
    network: flow.network || PORTS,
    port: flow.port,
    protocol: flow.protocol,
    rate: isWrong ? flow.failed : flow.rate,
    ...{ traffic: flow.traffic, packets: flow.packets, rttMs: flow.rttMs },
    isWrong,
    place: nodes.get(flow.node) ?? "",
    reason: flow.reason,
    isMutual: false,
  });
  const all = [...cluster.records.flow.values()].filter(({ from, to }) => from !== to);
  const good = all.filter(({ rate, failed }) => rate > 0 || failed === 0).map((flow) => toFlow(flow, false));
  const wrong = all.filter(({ failed }) => failed > 0).map((flow) => toFlow(flow, true));
  return [...good, ...wrong];
};

/**
 * The names of the services in an order in which most arrows point down: clients are above their servers. Those that are
 * reached from outside come first.
 */
export const callOrder = ({ services, records }: Pick<Cluster, "services" | "records">): string[] => {
  const names = nameOf(services);
  const flows = [...records.flow.values()];
  const targets = Map.groupBy(flows, ({ from }) => from);
  const seen = new Set<string>();
  /** A service and all that it talks to, without those that are already placed. Servers come first. */
  const chain = (id: string): string[] => {
    if (seen.has(id) || !names.has(id)) return [];
    seen.add(id);
    const servers = (targets.get(id) ?? []).map(({ to }) => to);
    const sorted = servers.sort((a, b) => naturalOrder(names.get(b) ?? "", names.get(a) ?? ""));
    return [...sorted.flatMap(chain), names.get(id)!];
  };
  const fromTop = (start: readonly Service[]): string[] =>
    start
      .toReversed()
      .flatMap(({ id }) => chain(id))
      .reverse();
  const isEntry = ({ id }: Service): boolean => (targets.get("") ?? []).some(({ to }) => to === id);
  const isCalled = ({ id }: Service): boolean => flows.some(({ from, to }) => to === id && from !== "" && from !== id);
  const clients = services.filter((service) => !isCalled(service));
  const first = fromTop([...clients.filter(isEntry), ...clients.filter((service) => !isEntry(service))]);
  // Services that only talk to each other in a circle.
  return [...first, ...fromTop(services)];
};

/** @param order names of services, from the top. Others are below them. */
export const mapByService = (cluster: Cluster, order: readonly string[] = []): MapModel => {
  const nodes = nameOf(cluster.nodes);
  const rank = new Map(order.map((name, i) => [name, i]));
  const rankOf = ({ name }: Service): number => rank.get(name) ?? order.length;
  const outside: MapRow = {
    key: OUTSIDE,
    name: "outside",
    text: "other hosts",
    more: [],
    status: "ok",
    networks: new Set([PORTS, ...cluster.networks.filter(({ parent }) => parent !== "").map(({ id }) => id)]),
    cells: new Map(),
  };
  const rows = cluster.services
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .map(
      (service): MapRow => ({
        key: service.name,
        name: service.name,
        text: serviceText(service),
        more: [],
        status: service.status,
        networks: new Set([...service.networks, ...(service.ports.length > 0 ? [PORTS] : [])]),
        cells: cellsOf(service.tasks, ({ node }) => nodes.get(node)),
      }),
    );
  return {
    by: "service",
    rows: [outside, ...rows],
    columns: cluster.nodes.map((node) => ({
      key: node.name,
      name: node.name,
      text: nodeText(node),
      isWrong: node.status === "wrong",
    })),
    flows: flowsOfServices(cluster),
    loads: new Map(),
    isLarge: cluster.services.length > MANY_ROWS,
  };
};

/** The part of each service's tasks that runs on each node. */
const sharesOf = (services: readonly Service[], nodes: ReadonlyMap<string, string>) =>
  new Map(
    services.map(({ id, tasks }) => {
      const shares = new Map<string, number>();
      for (const { node } of tasks) {
        const name = nodes.get(node);
        if (name !== undefined) shares.set(name, (shares.get(name) ?? 0) + 1 / tasks.length);
      }
      return [id, shares];
    }),
  );

type Shares = ReturnType<typeof sharesOf>;

/**
 * The traffic between nodes, estimated from that between services and where their tasks are.
 * @param only only the flows of this node
 */
const flowsOfNodes = ({ records }: Cluster, shares: Shares, only: string | undefined): MapFlow[] => {
  const flows = new Map<string, MapFlow>();
  for (const { from, to, network, traffic, packets } of records.flow.values())
    for (const [a, partOfA] of shares.get(from) ?? [])
      for (const [b, partOfB] of shares.get(to) ?? []) {
        if (a === b || network === "" || (only !== undefined && a !== only && b !== only)) continue;
        const [first, second] = a < b ? [a, b] : [b, a];
        const key = `${first}>${second}`;
        const id = `${key} ${network}`;
        const part = partOfA * partOfB;
        const own = { rate: toMbit(traffic * part), traffic: traffic * part, packets: packets * part, rttMs: 0 };
        const known = flows.get(id);
        const measured = known === undefined ? own : sumOf([known, own]);
        const ends = { key, from: first, to: [second], network, port: 0, protocol: "" };
        flows.set(id, { ...ends, ...measured, isWrong: false, place: "", reason: "", isMutual: true });
      }
  return [...flows.values()];
};

const toMbit = (bytes: number): number => (bytes * 8) / 1e6;

/** What each node exchanges with others, by network and node. */
const loadsOfNodes = ({ records }: Cluster, shares: Shares): Map<string, Map<string, number>> => {
  const loads = new Map<string, Map<string, number>>();
  for (const { from, to, network, traffic } of records.flow.values()) {
    const [sending, receiving] = [shares.get(from), shares.get(to)];
    if (!sending || !receiving || network === "") continue;
    const load = loads.get(network) ?? new Map<string, number>();
    loads.set(network, load);
    for (const node of new Set([...sending.keys(), ...receiving.keys()])) {
      const [out, into] = [sending.get(node) ?? 0, receiving.get(node) ?? 0];
      load.set(node, (load.get(node) ?? 0) + toMbit(traffic * (out * (1 - into) + into * (1 - out))));
    }
  }
  return loads;
};

/** @param pick the key of the selected row or flow. Of many nodes, only its flows are drawn. */
export const mapByNode = (cluster: Cluster, pick?: string): MapModel => {
  const services = nameOf(cluster.services);
  const shares = sharesOf(cluster.services, nameOf(cluster.nodes));
  const isLarge = cluster.nodes.length > MANY_ROWS;
  const only = isLarge ? pick?.split(">")[0] : undefined;
  const hasLoads = isLarge && only === undefined;
  return {
    by: "node",
    rows: cluster.nodes.map((node): MapRow => {
      const { usage, tasks } = node;
      const load = usage && `cpu ${percent(usage.cpu)}, memory ${percent(usage.memory)}`;
      return {
        key: node.name,
        name: node.name,
        text: nodeText(node),
        more: usage && load ? [load, `${size(usage.traffic)}/s`] : [],
        status: node.status,
        networks: new Set(tasks.flatMap(({ task }) => Object.keys(task.addresses))),
        cells: cellsOf(tasks, ({ service }) => services.get(service)),
      };
    }),
    columns: cluster.services.map((service) => ({
      key: service.name,
      name: service.name,
      text: `${service.running}/${service.desired}`,
      isWrong: service.status === "wrong",
    })),
    flows: hasLoads ? [] : flowsOfNodes(cluster, shares, only),
    loads: hasLoads ? loadsOfNodes(cluster, shares) : new Map(),
    isLarge,
  };
};

const BY_SEVERITY: readonly Look[] = ["failed", "unknown", "starting", "old", "new", "running", "completed"];

/** The look of one square that stands for several tasks. */
export const worstLook = (tasks: readonly Task[]): Look =>
  BY_SEVERITY.find((look) => tasks.some((task) => task.look === look)) ?? "running";
