// One line for each HTTP route, with its certificate.

import { naturalOrder } from "#base/text/natural-order.ts";
import { ROUTE_KINDS } from "#diagnosis/findings/kinds/routes.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import {
  expiryText,
  hasExpired,
  isExpiring,
  issuerText,
  optionsText,
  type RouteRecord,
  routeError,
} from "#diagnosis/records/routes.ts";
import { count } from "#diagnosis/records/text.ts";
import { Findings } from "./findings.tsx";
import { Filter, Head, Missing, matchesFilter } from "./parts.tsx";
import { RequestsOfRoutes } from "./requests.tsx";
import { linkTo } from "./route.ts";
import { findings, now } from "./store.ts";
import { type Column, Table } from "./table.tsx";

type Row = RouteRecord & { readonly id: string };

const rowsOf = ({ records }: Cluster): Row[] =>
  [...records.route.values()]
    .map((route) => ({ ...route, id: route.host + route.path }))
    .sort((a, b) => naturalOrder(a.id, b.id));

const expiryClass = (route: Row): string => {
  if (hasExpired(route, now.value)) return "wrong";
  return isExpiring(route, now.value) ? "change" : "muted";
};

const COLUMNS: readonly Column<Row>[] = [
  {
    title: "Route",
    kind: "wrap",
    cell: ({ url }) => (
      <b tabIndex={-1} data-row>
        {url}
      </b>
    ),
    order: ({ id }) => id,
  },
  {
    title: "Service",
    cell: ({ serviceName, port }) => (
      <a href={linkTo("services", serviceName)}>
        {serviceName}
        {port > 0 && <span class="faint">:{port}</span>}
      </a>
    ),
    order: ({ serviceName }) => serviceName,
  },
  {
    title: "Backends",
    kind: "num",
    cell: ({ backends, redirect }) => (redirect ? "–" : <b class={backends === 0 ? "wrong" : ""}>{backends}</b>),
    order: ({ backends }) => backends,
  },
  {
    title: "Issuer",
    kind: "wrap",
    cell: (route) => (
      <span class="muted">
        {issuerText(route) || "–"}
        {route.secret && `, secret ${route.secret}`}
      </span>
    ),
    order: issuerText,
  },
  {
    title: "Expires",
    cell: (route) => <span class={expiryClass(route)}>{expiryText(route, now.value) || "–"}</span>,
    order: ({ certificate }) => certificate?.notAfter ?? 0,
  },
  {
    title: "Clients",
    kind: "wrap",
    cell: ({ allowFrom }) => <span class="muted">{allowFrom.join(", ") || "all"}</span>,
  },
  { title: "Options", kind: "wrap", cell: (route) => <span class="muted">{optionsText(route) || "–"}</span> },
];

const noteOf = (route: Row) => {
  const error = routeError(route, now.value);
  return error && <code class="wrong">{error.text}</code>;
};

export const RoutesOfService = ({ cluster, id }: { cluster: Cluster; id: string }) => {
  const rows = rowsOf(cluster).filter(({ serviceId }) => serviceId === id);
  if (rows.length === 0) return null;
  return (
    <>
      <section>
        <h2>Routes</h2>
        <Table rows={rows} columns={COLUMNS} />
      </section>
      <RequestsOfRoutes routes={rows} />
    </>
  );
};

export const Routes = ({ cluster }: { cluster: Cluster }) => {
  const all = rowsOf(cluster);
  const rows = all.filter((route) => matchesFilter(route.url, route.serviceName, issuerText(route)));
  const found = findings.value.filter(({ code }) => ROUTE_KINDS.some((kind) => kind.code === code));
  return (
    <>
      <Head title="Routes" text={count(all.length, "route")}>
        <Filter hint="Filter by host, service, issuer" />
      </Head>
      <Table rows={rows} columns={COLUMNS} note={noteOf} />
      {rows.length > 0 && <RequestsOfRoutes routes={rows} />}
      {all.length === 0 && <Missing>No service has a route.</Missing>}
      {found.length > 0 && (
        <section class="missing">
          <Findings list={found} />
        </section>
      )}
    </>
  );
};
