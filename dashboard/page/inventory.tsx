// The volumes of all nodes, and the secrets, configs and images, with those who use them.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { duration, size, taskName } from "#diagnosis/records/text.ts";
import type { Inventory as Answer, Item } from "../model/answers.ts";
import { useAnswer } from "./answer.ts";
import { Sentence } from "./findings.tsx";
import { Filter, Head, Missing, matchesFilter, Switch } from "./parts.tsx";
import { linkTo, route } from "./route.ts";
import { now } from "./store.ts";
import { type Column, Table } from "./table.tsx";

const LISTS = [
  ["", "Volumes"],
  ["secrets", "Secrets"],
  ["configs", "Configs"],
  ["images", "Images"],
] as const;

const nodesOf = (cluster: Cluster, { nodes }: Item): string[] =>
  cluster.nodes.flatMap(({ id, name }) => (nodes?.includes(id) ? name : []));

/** @param name that of a service, one of its tasks, or a standalone container */
const User = ({ cluster, name }: { cluster: Cluster; name: string }) => {
  const service = cluster.services.find((known) => known.name === name || name.startsWith(`${known.name}.`));
  return service ? (
    <a class="listed" href={linkTo("services", service.name)}>
      {taskName(name)}
    </a>
  ) : (
    <span class="listed">{name}</span>
  );
};

const columnsFor = (cluster: Cluster, kind: string): Column<Item>[] => {
  const name: Column<Item> = {
    title: "Name",
    kind: "wrap",
    cell: (item) => (
      <b tabIndex={-1} data-row>
        {item.name}
      </b>
    ),
    order: (item) => item.name,
  };
  const nodes: Column<Item> = {
    title: kind === "volumes" ? "Node" : "Nodes",
    kind: "wrap",
    cell: (item) =>
      nodesOf(cluster, item).map((node) => (
        <a key={node} class="listed muted" href={linkTo("nodes", node)}>
          {node}
        </a>
      )),
    order: (item) => nodesOf(cluster, item).join(),
  };
  const users: Column<Item> = {
    title: kind === "volumes" ? "Tasks" : "Services",
    kind: "wrap",
    cell: (item) =>
      item.users.length === 0 ? (
        <span class="faint">none</span>
      ) : (
        item.users.map((user) => <User key={user} cluster={cluster} name={user} />)
      ),
    order: (item) => item.users.length,
  };
  const age: Column<Item> = {
    title: "Age",
    cell: ({ createdAt }) => <span class="faint">{createdAt ? duration(now.value - createdAt) : "–"}</span>,
    order: ({ createdAt = 0 }) => -createdAt,
  };
  const backup: Column<Item> = {
    title: "Last backup",
    cell: ({ savedAt }) => (savedAt ? `${duration(now.value - savedAt)} ago` : <span class="faint">none</span>),
    order: ({ savedAt = 0 }) => -savedAt,
  };
  if (kind === "volumes") return [name, nodes, users, backup, age];
  if (kind !== "images") return [name, users, age];
  return [
    name,
    { title: "Digest", cell: ({ id }) => <code class="muted">{id.replace("sha256:", "").slice(0, 12)}</code> },
    { title: "Size", kind: "num", cell: ({ bytes = 0 }) => size(bytes), order: ({ bytes = 0 }) => bytes },
    nodes,
    users,
  ];
};

export const Inventory = ({ cluster }: { cluster: Cluster }) => {
  const [, title] = LISTS.find(([value]) => value === route.value.query.list) ?? LISTS[0];
  const kind = title.toLowerCase();
  const answer = useAnswer<Answer>(`inventory?kind=${kind}`, true);
  const { items, warnings } =
    typeof answer === "object" ? answer : { items: undefined, warnings: answer ? [answer] : [] };
  const rows = items?.filter((item) => matchesFilter(item.name, ...item.users, ...nodesOf(cluster, item)));
  return (
    <>
      <Head title={title} text={items && `${items.length} in the cluster`}>
        <Filter hint="Filter by name, node, service" />
        <Switch name="list" choices={LISTS} />
      </Head>
      {warnings.map((text) => (
        <p key={text} class="state-text wrong">
          <span>
            <Sentence text={text.trim()} />
          </span>
        </p>
      ))}
      {rows && <Table rows={rows} columns={columnsFor(cluster, kind)} />}
      {answer === undefined && <Missing>Reading…</Missing>}
      {items?.length === 0 && <Missing>There are no {kind}.</Missing>}
    </>
  );
};
