// Which node is wrong? Versions that differ from most are amber, and drift is written out below its node.
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { count, percent, shortImage, taskName } from "#diagnosis/records/text.ts";
import { Findings } from "./findings.tsx";
import { DifferenceDetails, Filter, Head, matchesFilter, Spark, TIGHT, taskTitle } from "./parts.tsx";
import { linkTo, route } from "./route.ts";
import { findings } from "./store.ts";
import { type Column, nameColumn, Table, trafficColumn } from "./table.tsx";

const mostCommon = (values: readonly string[]): string => {
  const groups = [...Map.groupBy(values, (value) => value).values()];
  return groups.sort((a, b) => b.length - a.length)[0]?.[0] ?? "";
};

const Version = ({ version, usual }: { version: string; usual: string }) =>
  version === usual ? (
    <code class="faint">{version}</code>
  ) : (
    <code class="change" title={`most nodes have ${usual}`}>
      {version}
    </code>
  );

const Load = ({ node: { usage }, of }: { node: Node; of: "cpu" | "memory" }) =>
  usage === undefined ? null : (
    <span class="usage">
      <Spark values={usage.history[of]} width={56} />
      <span class={usage[of] >= TIGHT ? "change" : ""}>{percent(usage[of])}</span>
    </span>
  );

const Role = ({ node: { manager, role, isReady, state, availability } }: { node: Node }) => {
  if (!isReady) return <b class="wrong">{state}</b>;
  if (availability !== "active") return <span class="change">{availability === "drain" ? "drained" : "paused"}</span>;
  return manager?.isLeader ? <b>leader</b> : <span class="muted">{role}</span>;
};

const Lag = ({ node: { manager } }: { node: Node }) => {
  if (manager === undefined) return <span class="faint">–</span>;
  if (!manager.isReachable) return <b class="wrong">unreachable</b>;
  if (manager.isLeader) return <span class="muted">disk {manager.syncMs.toFixed(1)} ms</span>;
  return <>{count(manager.lag, "entry", "entries")}</>;
};

const Drift = ({ node: { drift } }: { node: Node }) => {
  if (drift === undefined) return <span class="faint">–</span>;
  const { differences, checked } = drift;
  if (differences.length === 0) return <span class="faint">none of {checked}</span>;
  return (
    <b class="wrong">
      {differences.length} of {checked}
    </b>
  );
};

const placeOf = ({ site, tunnel }: Node): string =>
  [site, tunnel?.hasTunnel && "tunnel", tunnel?.isRelay && "relay"].filter(Boolean).join(" · ");

const columnsFor = (nodes: readonly Node[]): Column<Node>[] => {
  const [agent, kernel] = [mostCommon(nodes.map((node) => node.agent)), mostCommon(nodes.map((node) => node.kernel))];
  return [
    nameColumn("Node", "nodes"),
    { title: "Role", cell: (node) => <Role node={node} />, order: ({ role }) => role },
    { title: "Raft lag", cell: (node) => <Lag node={node} />, order: ({ manager }) => manager?.lag ?? -1 },
    { title: "Address", kind: "low", cell: ({ address }) => <code class="muted">{address}</code> },
    ...(nodes.some(placeOf) ? [{ title: "Site", cell: placeOf, order: placeOf }] : []),
    { title: "CPU", cell: (node) => <Load node={node} of="cpu" />, order: ({ usage }) => usage?.cpu ?? 0 },
    { title: "Memory", cell: (node) => <Load node={node} of="memory" />, order: ({ usage }) => usage?.memory ?? 0 },
    trafficColumn(80),
    { title: "Tasks", kind: "num", cell: ({ tasks }) => tasks.length, order: ({ tasks }) => tasks.length },
    { title: "Agent", kind: "low", cell: ({ agent: own }) => <Version version={own} usual={agent} /> },
    { title: "Kernel", kind: "low", cell: ({ kernel: own }) => <Version version={own} usual={kernel} /> },
    {
      title: "Drift",
      kind: "num",
      cell: (node) => <Drift node={node} />,
      order: ({ drift }) => drift?.differences.length ?? 0,
    },
    {
      title: "Repaired",
      kind: "num",
      cell: ({ drift }) => <span class={drift?.repaired.length ? "" : "faint"}>{drift?.repaired.length ?? "–"}</span>,
      order: ({ drift }) => drift?.repaired.length ?? 0,
    },
  ];
};

const MAX_TASKS = 60;

const Tasks = ({ cluster, node }: { cluster: Cluster; node: Node }) => (
  <div>
    <h3>Tasks</h3>
    <div class="columns">
      {node.tasks.slice(0, MAX_TASKS).map((task) => {
        const service = cluster.services.find(({ id }) => id === task.service);
        return (
          <div key={task.id} title={taskTitle(task)}>
            <i class={`slot ${task.look}`} />
            {service ? (
              <a href={linkTo("services", service.name)}>{taskName(task.task.name)}</a>
            ) : (
              `${taskName(task.task.name)} · ${shortImage(task.task.image)}`
            )}
          </div>
        );
      })}
    </div>
  </div>
);

export const Nodes = ({ cluster }: { cluster: Cluster }) => {
  const { nodes, about } = cluster;
  const shown = nodes.filter(({ name, address, role, site = "" }) => matchesFilter(name, address, role, site));
  const note = (node: Node) => {
    const { name, drift } = node;
    const isPicked = route.value.item === name;
    // Lost paths are no objects in the kernel. Their findings describe them.
    const differences = drift?.differences.filter(({ path }) => !path) ?? [];
    const own = findings.value.filter(({ about: [view, item] }) => view === "nodes" && item === name);
    if (!isPicked && own.length === 0 && differences.length === 0) return undefined;
    return (
      <div class="node-note">
        {own.length > 0 && (
          <div>
            <Findings list={own} />
          </div>
        )}
        {differences.map((difference) => (
          <div key={difference.object}>
            <DifferenceDetails difference={difference} />
          </div>
        ))}
        {isPicked && <Tasks cluster={cluster} node={node} />}
      </div>
    );
  };
  const quorum =
    about &&
    `${count(about.managers, "manager")}, ${about.canLose} may fail · term ${about.term} · index ${about.index.toLocaleString("en").replaceAll(",", " ")}`;
  return (
    <>
      <Head title="Nodes" text={quorum}>
        <Filter hint="Filter by name, address" />
      </Head>
      <Table rows={shown} columns={columnsFor(nodes)} note={note} />
    </>
  );
};
