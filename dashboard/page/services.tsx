// Is everything as wanted? One line for each service, and a second one only for an update, an error or a finding.

import { failureOf, failureText } from "#diagnosis/findings/kinds/services.ts";
import type { Cluster, Service } from "#diagnosis/records/cluster.ts";
import type { UpdateRecord } from "#diagnosis/records/records.ts";
import { duration, short, shortImage, taskName } from "#diagnosis/records/text.ts";
import { type Flow, flowsOf } from "../model/flows.ts";
import { FindingLines, findingsAround, isAsWanted } from "./findings.tsx";
import { Filter, Head, matchesFilter, networksOf, Slots, WithCode } from "./parts.tsx";
import { Releases } from "./releases.tsx";
import { linkTo } from "./route.ts";
import { now } from "./store.ts";
import { ageColumn, type Column, nameColumn, networksColumn, Table, trafficColumn } from "./table.tsx";

export const portsText = ({ ports }: Service): string =>
  ports.map(({ published, protocol }) => (protocol === "tcp" ? published : `${published}/${protocol}`)).join(" ");

/** The connections that a service accepts or opens. */
const flowColumn = (cluster: Cluster, title: string, end: "from" | "to"): Column<Service> => {
  const flows = Map.groupBy(flowsOf(cluster), (flow) => flow[end]);
  const total = (id: string, field: keyof Pick<Flow, "rate" | "failed">): number =>
    (flows.get(id) ?? []).reduce((sum, flow) => sum + flow[field], 0);
  return {
    title,
    kind: "num",
    cell: ({ id, name }) =>
      flows.has(id) ? (
        <a class="muted" href={linkTo("flows", undefined, { find: name })}>
          {short(total(id, "rate"))}
          {total(id, "failed") > 0 && <b class="wrong"> + {short(total(id, "failed"))} failed</b>}
        </a>
      ) : (
        <span class="faint">–</span>
      ),
    order: ({ id }) => total(id, "rate"),
  };
};

const columnsFor = (cluster: Cluster): Column<Service>[] => [
  nameColumn("Service", "services"),
  { title: "Image", cell: ({ image }) => <code class="muted">{shortImage(image)}</code>, order: ({ image }) => image },
  {
    title: "Tasks",
    kind: "num",
    cell: ({ running, completed, desired, status }) => (
      <span class={status === "wrong" ? "wrong" : ""}>
        <b>{running}</b> / {desired}
        {completed > 0 && `, ${completed} completed`}
      </span>
    ),
    order: ({ running, completed, desired }) => (running + completed) / Math.max(1, desired),
  },
  { title: "Slots", cell: (service) => <Slots service={service} /> },
  flowColumn(cluster, "Conn/s in", "to"),
  flowColumn(cluster, "Conn/s out", "from"),
  trafficColumn(72),
  networksColumn(cluster, ({ networks }) => networks),
  { title: "Ports", kind: "low", cell: (service) => <code class="muted">{portsText(service)}</code> },
  ageColumn(({ createdAt }) => createdAt),
];

/** What to call the tasks from before an update, and those that replace them. */
export const versionNames = ({ isRollback, from, to }: UpdateRecord): readonly [before: string, after: string] => {
  if (isRollback) return ["running", "restored"];
  return from === to ? ["old settings", "new settings"] : [shortImage(from), shortImage(to)];
};

/** How far the update is, and what went wrong. */
export const UpdateText = ({ service }: { service: Service }) => {
  const { update, isUpdating, updated, desired } = service;
  if (!update || (!isUpdating && !update.isPaused)) return null;
  return (
    <span class="small">
      <b class="change">
        {update.isPaused ? "Paused: " : ""}
        {updated} of {desired} {update.isRollback ? "are" : "have"} {versionNames(update)[1]}
      </b>
      <span class="muted">
        {"  "}since {duration(now.value - update.startedAt)}. {update.policy}. <WithCode text={update.message} />
      </span>
    </span>
  );
};

export const ErrorText = ({ service }: { service: Service }) => {
  const { tasks, error, status } = service;
  if (status !== "wrong" || error === "") return null;
  const failed = tasks.find(({ look }) => look === "failed");
  return (
    <code class="wrong">
      {failed === undefined ? error : `${taskName(failed.task.name)}: ${failureText(failureOf(failed, now.value))}`}
    </code>
  );
};

const noteOf = (cluster: Cluster, service: Service) => {
  const around = findingsAround(cluster, service);
  const hasError = service.status === "wrong" && service.error !== "";
  const hasUpdate = service.isUpdating || service.update?.isPaused;
  if (!hasError && !hasUpdate && around.length === 0) return undefined;
  return (
    <>
      {hasUpdate && (
        <div>
          <UpdateText service={service} />
        </div>
      )}
      <ErrorText service={service} />
      <FindingLines list={around} />
    </>
  );
};

/** @param stack only the services of this stack */
export const Services = ({ cluster, stack }: { cluster: Cluster; stack?: string }) => {
  const services = cluster.services.filter((service) => stack === undefined || service.stack === stack);
  const good = services.filter((service) => isAsWanted(cluster, service)).length;
  const shown = services.filter(({ name, image, networks, error }) =>
    matchesFilter(name, image, error, ...networksOf(cluster, networks).map((network) => network.name)),
  );
  return (
    <>
      <Head
        title={stack === undefined ? "Services" : `Services of ${stack}`}
        text={`${good} of ${services.length} are as wanted`}
      >
        <Filter hint="Filter by name, image, network" />
      </Head>
      <Table rows={shown} columns={columnsFor(cluster)} note={(service) => noteOf(cluster, service)} />
      {stack !== undefined && <Releases stack={stack} />}
    </>
  );
};
