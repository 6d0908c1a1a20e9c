// Did my deploy converge? The slots of one service over time, with its flows, versions, networks, logs and events.
import type { Cluster, Service as ServiceOfCluster, Task } from "#diagnosis/records/cluster.ts";
import { isWithoutNode, type Look } from "#diagnosis/records/slots.ts";
import { clock, duration, shortImage, size, taskName } from "#diagnosis/records/text.ts";
import { shownEvents } from "../model/events.ts";
import { historyOf, type Segment } from "../model/history.ts";
import { FindingsSection, findingsAround } from "./findings.tsx";
import { FlowsOfService } from "./flows.tsx";
import { LastLines } from "./logs.tsx";
import { Head, NetworkLink, networksOf, runningText, Spark } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { RoutesOfService } from "./routes.tsx";
import { ErrorText, UpdateText, versionNames } from "./services.tsx";
import { now } from "./store.ts";
import { Versions } from "./versions.tsx";

/** An update is looked at by the minute, everything else by the hour. */
const UPDATE_AXIS = ["5 min ago", "4", "3", "2", "1", "now"];
const AXIS = ["1 h ago", "45 min", "30", "15", "now"];
/** After an update, its steps stay visible for a while. */
const AFTER_UPDATE_MS = 120_000;

const YOUNG_MS = 300_000;

const MAX_SLOTS = 80;
const MAX_EVENTS = 12;

type Props = { readonly cluster: Cluster; readonly service: ServiceOfCluster };

const Strip = ({ segments, from }: { segments: readonly Segment[]; from: number }) => {
  const percentOf = (ms: number): string => `${((ms / (now.value - from)) * 100).toFixed(2)}%`;
  return (
    <div class="strip" role="img" aria-label={segments.map(({ look, image }) => `${look} ${image}`).join(", then ")}>
      {segments.map((segment) => (
        <i
          key={`${segment.look}${segment.to === now.value ? "now" : segment.to}`}
          class={segment.look}
          style={{ left: percentOf(segment.from - from), width: percentOf(segment.to - segment.from) }}
          title={`${segment.look} · ${shortImage(segment.image)} · since ${clock(segment.from)}`}
        />
      ))}
    </div>
  );
};

const stateText = (slot: Task): string => {
  const { look, task } = slot;
  if (isWithoutNode(slot)) return "finds no node";
  if (look === "unknown") return "node down";
  if (look === "failed") return task.failures > 1 ? `fails, ${task.failures} times` : "fails";
  return look === "old" ? "old version" : task.state;
};

const STATE_CLASSES: Partial<Record<Look, string>> = { failed: "wrong", unknown: "wrong", starting: "change" };

type RowProps = Pick<Props, "cluster"> & {
  readonly task: Task;
  readonly segments: readonly Segment[];
  readonly from: number;
};

const SlotRow = ({ cluster, task, segments, from }: RowProps) => {
  const node = cluster.nodes.find(({ id }) => id === task.node);
  return (
    <tr>
      <td>
        <b>{task.task.slot}</b>
      </td>
      <td>
        {node && (
          <a class="muted" href={linkTo("nodes", node.name)}>
            {node.name}
          </a>
        )}
      </td>
      <td class="wide">
        <code class="faint">{Object.values(task.task.addresses)[0]}</code>
      </td>
      <td class="time">
        <Strip segments={segments} from={from} />
      </td>
      <td class={STATE_CLASSES[task.look] ?? "muted"}>{stateText(task)}</td>
    </tr>
  );
};

const SlotTable = ({ cluster, service }: Props) => {
  const { update, tasks } = service;
  const isUpdate = update !== null && (update.endedAt === 0 || now.value - update.endedAt < AFTER_UPDATE_MS);
  const isRecent = isUpdate || now.value - service.createdAt < YOUNG_MS;
  const axis = isRecent ? UPDATE_AXIS : AXIS;
  const from = now.value - (isRecent ? 5 : 60) * 60_000;
  const known = [...cluster.records.task].filter(([, task]) => task.service === service.id);
  const own = cluster.events.filter((event) => event.service === service.name);
  const recorded = { events: own.filter(({ type }) => type === "task"), since: own.at(-1)?.at ?? now.value };
  const historyOfSlot = ({ task }: Task) => historyOf(service, task, known, recorded, from, now.value);
  return (
    <div>
      <table class="strips">
        <thead>
          <tr>
            <th>Slot</th>
            <th>Node</th>
            <th class="wide">Address</th>
            <th class="time">
              <div class="axis">
                {axis.map((text) => (
                  <span key={text}>{text}</span>
                ))}
              </div>
            </th>
            <th>State</th>
          </tr>
        </thead>
        <tbody>
          {tasks.slice(0, MAX_SLOTS).map((task) => (
            <SlotRow key={task.task.slot} {...{ cluster, task, from }} segments={historyOfSlot(task)} />
          ))}
        </tbody>
      </table>
      {tasks.length > MAX_SLOTS && (
        <p class="small muted">
          {tasks.length - MAX_SLOTS} more: tsctl service ps {service.name}
        </p>
      )}
      {service.isUpdating && update && (
        <p class="key small muted">
          <i class="slot" />
          {versionNames(update)[0]}
          <i class="slot starting" />
          starts
          <i class="slot new" />
          {versionNames(update)[1]}
        </p>
      )}
    </div>
  );
};

/** Why the newest tasks were created and stopped. */
const Reasons = ({ cluster, service }: Props) => {
  const tasks = [...cluster.records.task]
    .filter(([, task]) => task.service === service.id && (task.createReason || task.stopReason))
    .sort(([, a], [, b]) => b.createdAt - a.createdAt);
  if (tasks.length === 0) return null;
  return (
    <section>
      <h2>Latest tasks</h2>
      {tasks.slice(0, MAX_EVENTS).map(([id, { name, createdAt, createReason, stopReason }]) => (
        <p key={id} class="small">
          <span class="faint">{clock(createdAt)} </span>
          {taskName(name)} created{createReason && ` because ${createReason}`}
          {stopReason && <span class="muted">, stopped because {stopReason}</span>}
        </p>
      ))}
    </section>
  );
};

const Networks = ({ cluster, service }: Props) => (
  <table class="talk">
    <tbody>
      {networksOf(cluster, service.networks).map((network) => (
        <tr key={network.id}>
          <td>
            <NetworkLink network={network} />
          </td>
          <td class="muted">{network.cipher === "" ? network.driver : "encrypted"}</td>
          <td class="num">
            <code>{service.addresses[network.id] ?? "no virtual IP"}</code>
          </td>
        </tr>
      ))}
      {service.ports.map(({ published, target, protocol }) => (
        <tr key={`${published}${protocol}`}>
          <td>
            <span class="net n0">port {published}</span>
          </td>
          <td class="muted">on every node</td>
          <td class="num">
            <code>
              {target}/{protocol}
            </code>
          </td>
        </tr>
      ))}
    </tbody>
  </table>
);

const Measured = ({ text, history }: { text: string; history: readonly number[] }) => (
  <span class="usage">
    {text}
    <Spark values={history} width={56} />
  </span>
);

const Facts = ({ service }: { service: ServiceOfCluster }) => {
  const { image, mode, desired, usage, createdAt } = service;
  const facts = [
    ["Image", <code>{shortImage(image)}</code>],
    ["Mode", mode === "global" ? "global" : `${mode}, ${desired}`],
    ["CPU", usage && <Measured text={`${usage.cpu.toFixed(2)} cores`} history={usage.history.cpu} />],
    ["Memory", usage && <Measured text={size(usage.memory)} history={usage.history.memory} />],
    ["Traffic", usage && <Measured text={`${size(usage.traffic)}/s`} history={usage.history.traffic} />],
    ["Disk", usage && `${size(usage.disk)}/s`],
    ["Processes", usage?.processes],
    ["Created", `${duration(now.value - createdAt)} ago`],
  ] as const;
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt class="label">{name}</dt>
          <dd>{value ?? "–"}</dd>
        </div>
      ))}
    </dl>
  );
};

export const Service = ({ cluster, service }: Props) => {
  const { name, status } = service;
  const own = cluster.events.filter((event) => event.service === name);
  const events = shownEvents({ events: own, nodes: [] }).slice(0, MAX_EVENTS);
  return (
    <>
      <Head
        title={[
          <a class="faint" href={linkTo("services")}>
            Services /{" "}
          </a>,
          name,
        ]}
        text={<span class={status === "ok" ? "" : status}>{runningText(service)}</span>}
      >
        <a class="muted" href={linkTo("map", undefined, { pick: name })}>
          Show on the map
        </a>
      </Head>
      <Facts service={service} />
      <div class="state-text">
        <UpdateText service={service} />
        <ErrorText service={service} />
      </div>
      <div class="two">
        <div>
          <FindingsSection list={findingsAround(cluster, service)} />
          <section>
            <SlotTable cluster={cluster} service={service} />
          </section>
          <Reasons cluster={cluster} service={service} />
          <RoutesOfService cluster={cluster} id={service.id} />
          <section class="flows">
            <h2>Flows</h2>
            <FlowsOfService cluster={cluster} id={service.id} />
          </section>
          <section>
            <h2>Versions</h2>
            <Versions key={service.id} id={service.id} />
          </section>
        </div>
        <div>
          <section>
            <h2>Networks and ports</h2>
            <Networks cluster={cluster} service={service} />
          </section>
          <section>
            <h2>Logs</h2>
            <LastLines cluster={cluster} service={service} />
            <a class="small muted" href={linkTo("logs", name)}>
              Search the logs
            </a>
          </section>
          <section>
            <h2>Events</h2>
            {events.length === 0 && <p class="faint">None in the last hour</p>}
            {events.map(({ key, at, kind, name: about, text, times }) => (
              <p key={key} class={`small ${kind === "wrong" ? "wrong" : ""}`}>
                <span class="faint">{clock(at)} </span>
                {about} {text}
                {times > 1 && <span class="faint"> ×{times}</span>}
              </p>
            ))}
            <a class="small muted" href={linkTo("events", undefined, { find: name })}>
              All events
            </a>
          </section>
        </div>
      </div>
    </>
  );
};
