// The rate, errors and latency of routes. During a canary, both versions stand side by side.
import { type RequestsRecord, requestTexts } from "#diagnosis/records/requests.ts";
import type { Requests } from "../model/answers.ts";
import { useAnswer } from "./answer.ts";
import { type Column, Table } from "./table.tsx";

/** `id` is the URL. */
type Row = { readonly id: string; readonly versions: readonly RequestsRecord[] };

const figure = (title: string, field: keyof ReturnType<typeof requestTexts>): Column<Row> => ({
  title,
  kind: "num",
  cell: ({ versions }) => versions.map((stats) => requestTexts(stats)[field]).join(" | "),
});

const COLUMNS: readonly Column<Row>[] = [
  {
    title: "Route",
    kind: "wrap",
    cell: ({ id, versions }) => (
      <>
        <b>{id}</b>
        {versions.length > 1 && <span class="change"> former | canary</span>}
      </>
    ),
  },
  figure("Requests/s", "rate"),
  figure("Errors", "errors"),
  figure("Median", "median"),
  figure("99th percentile", "p99"),
];

export const RequestsOfRoutes = ({ routes }: { routes: readonly { readonly url: string }[] }) => {
  const answer = useAnswer<Requests>("requests", true);
  if (answer === undefined) return null;
  if (typeof answer === "string") return <p class="small wrong">{answer}</p>;
  const byUrl = Map.groupBy(answer.routes, ({ url }) => url);
  const rows = routes.flatMap(({ url }) => (byUrl.has(url) ? { id: url, versions: byUrl.get(url)! } : []));
  return (
    <section class="requests">
      <h2>Requests of the last minute</h2>
      <Table rows={rows} columns={COLUMNS} />
      {answer.warnings.map((warning) => (
        <p key={warning} class="small change">
          {warning}
        </p>
      ))}
    </section>
  );
};
