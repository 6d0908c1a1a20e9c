// Is everything as wanted? One line for each service, and a second one only for an update or an error.

import { nameColumn, trafficColumn } from "#dashboard/page/table.tsx";
import { failureOf, failureText } from "#diagnosis/findings/kinds/services.ts";
import type { Cluster, Service } from "#diagnosis/records/cluster.ts";
import type { UpdateRecord } from "#diagnosis/records/records.ts";
import { duration, shortImage, taskName } from "#diagnosis/records/text.ts";
import { Filter, Head, matchesFilter, NetworkLink, networksOf, Slots } from "./parts.tsx";
import { now } from "./store.ts";
import { type Column, Table } from "./table.tsx";

export const portsText = ({ ports }: Service): string =>
  ports.map(({ published, protocol }) => (protocol === "tcp" ? published : `${published}/${protocol}`)).join(" ");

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
  trafficColumn(96),
  {
    title: "Networks",
    cell: ({ networks }) =>
      networksOf(cluster, networks).map((network) => <NetworkLink key={network.id} network={network} />),
  },
  { title: "Ports", kind: "low", cell: (service) => <code class="muted">{portsText(service)}</code> },
  {
    title: "Age",
    kind: "low",
    cell: ({ createdAt }) => <span class="faint">{duration(now.value - createdAt)}</span>,
    order: ({ createdAt }) => -createdAt,
  },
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
        {"  "}since {duration(now.value - update.startedAt)}. {update.policy}. {update.message}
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

const noteOf = (service: Service) => {
  const hasError = service.status === "wrong" && service.error !== "";
  const hasUpdate = service.isUpdating || service.update?.isPaused;
  if (!hasError && !hasUpdate) return undefined;
  return (
    <>
      {hasUpdate && (
        <div>
          <UpdateText service={service} />
        </div>
      )}
      <ErrorText service={service} />
    </>
  );
};

export const Services = ({ cluster }: { cluster: Cluster }) => {
  const { services } = cluster;
  const good = services.filter(({ status }) => status === "ok").length;
  const shown = services.filter(({ name, image, networks, error }) =>
    matchesFilter(name, image, error, ...networksOf(cluster, networks).map((network) => network.name)),
  );
  return (
    <>
      <Head title="Services" text={`${good} of ${services.length} are as wanted`}>
        <Filter hint="Filter by name, image, network" />
      </Head>
      <Table rows={shown} columns={columnsFor(cluster)} note={noteOf} />
    </>
  );
};
