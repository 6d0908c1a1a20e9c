// All flows in a table, with ports, verdicts and names. A click shows one of them from end to end.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { count, short, size } from "#diagnosis/records/text.ts";
import { type Flow, type FlowEnd, flowsOf, verdictOf } from "../model/flows.ts";
import { Sentence } from "./findings.tsx";
import { FlowDetails, Impairments } from "./flow-details.tsx";
import { Uncounted } from "./map-details.tsx";
import { Filter, Head, Missing, matchesFilter, NetworkLink, networksOf, Switch } from "./parts.tsx";
import { linkTo, route } from "./route.ts";
import { type Column, Table } from "./table.tsx";

const KINDS: Readonly<Record<FlowEnd["kind"], string>> = {
  proxy: "",
  service: "",
  container: "container",
  node: "node",
  host: "outside",
  outside: "",
};

const End = ({ end: { name, kind } }: { end: FlowEnd }) => (
  <>
    {name} <span class="label">{KINDS[kind]}</span>
  </>
);

const linkOf = ({ id }: Flow): string => {
  const { view, query } = route.value;
  return linkTo("flows", undefined, { ...(view === "flows" && query), pick: id });
};

const portOf = ({ port, protocol }: Flow): string =>
  port > 0 || ["tcp", "udp"].includes(protocol) ? `${port || "many"}/${protocol}` : protocol;

const columnsFor = (cluster: Cluster): Column<Flow>[] => [
  {
    title: "From",
    cell: (flow) => (
      <a
        class="main"
        href={linkOf(flow)}
        aria-current={route.value.query.pick === flow.id ? "true" : undefined}
        data-row
      >
        <End end={flow.client} />
      </a>
    ),
    order: ({ client }) => client.name,
  },
  {
    title: "To",
    kind: "wrap",
    cell: ({ server }) => (
      <b>
        <End end={server} />
      </b>
    ),
    order: ({ server }) => server.name,
  },
  { title: "Port", cell: (flow) => <code>{portOf(flow)}</code>, order: ({ port }) => port },
  {
    title: "Network",
    cell(flow) {
      if (flow.protocol === "dns") return "–";
      const [network] = networksOf(cluster, [flow.network]);
      return network ? <NetworkLink network={network} /> : <span class="net n0">published</span>;
    },
  },
  {
    title: "Verdict",
    cell: (flow) =>
      flow.failed > 0 || flow.hang ? (
        <b class="wrong">{verdictOf(flow)}</b>
      ) : (
        <span class={flow.policy ? "advice" : "muted"}>{verdictOf(flow)}</span>
      ),
    order: verdictOf,
  },
  {
    title: "Conn/s",
    kind: "num",
    cell: ({ rate, protocol }) => (protocol === "tcp" ? short(rate) : "–"),
    order: ({ rate }) => rate,
  },
  {
    title: "Failed/s",
    kind: "num",
    cell: ({ failed, policy }) => {
      if (failed > 0) return <span class="wrong">{short(failed)}</span>;
      return policy?.isAudited === false ? <span class="advice">{short(policy.rate)}</span> : "–";
    },
    order: ({ failed }) => failed,
  },
  { title: "Traffic", kind: "num low", cell: ({ traffic }) => `${size(traffic)}/s`, order: ({ traffic }) => traffic },
  {
    title: "Round trip",
    kind: "num low",
    cell: ({ rttMs }) => (rttMs === 0 ? "–" : `${Number(rttMs.toPrecision(2))} ms`),
    order: ({ rttMs }) => rttMs,
  },
];

const noteOf = (flow: Flow) => {
  const cause = flow.explanation?.cause && flow.explanation.summary;
  if (!cause && !flow.hang && !flow.policy && flow.injected.length === 0) return undefined;
  return (
    <>
      {cause && (
        <p class="small muted">
          <Sentence text={cause} />
        </p>
      )}
      <Impairments flow={flow} />
    </>
  );
};

/** The flows of one service, in both directions. */
export const FlowsOfService = ({ cluster, id }: { cluster: Cluster; id: string }) => {
  const rows = flowsOf(cluster).filter(({ from, to }) => from === id || to === id);
  if (rows.length === 0) return <p class="faint">No connections in the last minute</p>;
  return <Table rows={rows} columns={columnsFor(cluster)} link={linkOf} />;
};

const SHOW = [
  ["", "All"],
  ["failed", "Failing"],
  ["policy", "Policy"],
  ["outside", "Outside"],
] as const;

/** Lookups of names that don't exist cause no connections. */
const Lookups = ({ cluster: { records } }: { cluster: Cluster }) =>
  [...records.lookup].map(([key, { from, name }]) => {
    const client = (records.service.get(from) ?? records.task.get(from))?.name;
    return (
      client &&
      matchesFilter(client, name, "not resolved") && (
        <p key={key}>
          <b>
            {client} → {name}
          </b>{" "}
          <b class="wrong">not resolved</b>
        </p>
      )
    );
  });

export const Flows = ({ cluster }: { cluster: Cluster }) => {
  const { pick, show } = route.value.query;
  const all = flowsOf(cluster);
  const failing = all.filter(({ failed, hang }) => failed > 0 || hang);
  const rows = (show === "failed" ? failing : all).filter((flow) => {
    const { from, to, client, server, network } = flow;
    if (show === "policy" && !flow.policy) return false;
    if (show === "outside" && from !== "" && to !== "") return false;
    return matchesFilter(
      client.name,
      server.name,
      portOf(flow),
      verdictOf(flow),
      cluster.records.network.get(network)?.name ?? "",
    );
  });
  const picked = all.find(({ id }) => id === pick);
  return (
    <div class={pick ? "map" : ""}>
      <div class="flows">
        <Head title="Flows" text={`${count(all.length, "flow")} in the last minute, ${failing.length} failing`}>
          <Filter hint="Filter by name, port, verdict" />
          <Switch name="show" choices={SHOW} />
        </Head>
        <Table rows={rows} columns={columnsFor(cluster)} note={noteOf} link={linkOf} />
        {rows.length === 0 && <Missing>No such connections were counted since this page was opened.</Missing>}
        <div class="missing">
          <Lookups cluster={cluster} />
          <Uncounted cluster={cluster} />
        </div>
      </div>
      {pick && (
        <aside aria-label="Details">
          {picked ? (
            <FlowDetails flow={picked} cluster={cluster} />
          ) : (
            <p class="muted">This flow has had no packets in the last minute.</p>
          )}
        </aside>
      )}
    </div>
  );
};
