// Small parts that several views use. The same thing looks the same everywhere.
import type { ComponentChildren } from "preact";
import type { Cluster, Network, Service, Task } from "#diagnosis/records/cluster.ts";
import type { Difference } from "#diagnosis/records/records.ts";
import type { Look } from "#diagnosis/records/slots.ts";
import { clock, shortImage, taskName } from "#diagnosis/records/text.ts";
import { splitCode } from "../model/sentence.ts";
import { copyText } from "./footer.tsx";
import { here, linkTo, replaceQuery, route } from "./route.ts";

/** A command that is copied by a click. Its words are not broken. */
export const CommandLink = ({ text }: { text: string }) => (
  <button type="button" class="cmd mono" title="Copy this command" onClick={() => copyText(text)}>
    {text.split(" ").flatMap((word, i) => [i > 0 && " ", <span key={i}>{word}</span>])}
  </button>
);

/** Sets what is in backticks as code. */
export const WithCode = ({ text }: { text: string }) =>
  splitCode(text).map((part, i) =>
    i % 2 === 1 ? (
      <code key={i} class="inline">
        {part}
      </code>
    ) : (
      part
    ),
  );

export const NetworkLink = ({ network }: { network: Network }) => (
  <a class={`net n${network.hue}`} href={linkTo("networks", network.name)}>
    {network.name}
  </a>
);

/** The networks of a service. Others, such as that of the host, are only named. */
export const networksOf = (cluster: Cluster, ids: readonly string[]): Network[] =>
  ids.flatMap((id) => cluster.networks.filter((network) => network.id === id));

/** If this part of something is used, little is left. */
export const TIGHT = 0.8;

/** How much of something is used. Amber if little is left. */
export const Bar = ({ part }: { part: number }) => (
  <span class={`bar ${part >= TIGHT ? "tight" : ""}`}>
    <i style={{ width: `${Math.min(100, Math.round(part * 100))}%` }} />
  </span>
);

const SPARK_POINTS = 40;

/** A line of the last values. It grows from the right until there are enough. */
export const Spark = ({ values, width }: { values: readonly number[]; width: number }) => {
  const height = 18;
  const most = Math.max(1, ...values) * 1.1;
  const step = width / (SPARK_POINTS - 1);
  const first = width - step * (values.length - 1);
  const points = values.map(
    (value, i) => `${(first + i * step).toFixed(1)} ${(height - (value / most) * (height - 1)).toFixed(1)}`,
  );
  return (
    <svg class="spark" width={width} height={height} aria-hidden="true">
      {values.length > 1 && (
        <>
          <path class="area" d={`M${first.toFixed(1)} ${height}L${points.join("L")}L${width} ${height}Z`} />
          <path d={`M${points.join("L")}`} />
        </>
      )}
    </svg>
  );
};

const LOOK_TEXTS: Readonly<Record<Look, string>> = {
  running: "running",
  new: "running, new version",
  old: "running, old version",
  starting: "starting",
  failed: "failing",
  completed: "completed",
  unknown: "its node is down",
};

export const taskTitle = ({ task, look, error }: Task): string =>
  [taskName(task.name), LOOK_TEXTS[look], shortImage(task.image), error].filter(Boolean).join(" · ");

const MAX_SQUARES = 16;
const PARTS: readonly Look[] = ["failed", "unknown", "starting", "new", "old", "running", "completed"];

/** "2 of 3 running" */
export const runningText = ({ running, completed, desired }: Service): string =>
  `${running} of ${desired} running${completed > 0 ? `, ${completed} completed` : ""}`;

/** A square for each task. Of many tasks, a bar with parts in proportion, of which each can be seen. */
export const Slots = ({ service }: { service: Service }) => {
  const { tasks } = service;
  const label = runningText(service);
  if (tasks.length <= MAX_SQUARES)
    return (
      <span class="slots" role="img" aria-label={label}>
        {tasks.map((task) => (
          <i key={task.task.slot} class={`slot ${task.look}`} title={taskTitle(task)} />
        ))}
      </span>
    );
  return (
    <span class="slots parts" role="img" aria-label={label}>
      {PARTS.map((look) => {
        const number = tasks.filter((task) => task.look === look).length;
        return (
          number > 0 && (
            <i
              key={look}
              class={`slot ${look}`}
              style={{ flex: `${number} 0 3px` }}
              title={`${number} ${LOOK_TEXTS[look]}`}
            />
          )
        );
      })}
    </span>
  );
};

export const DifferenceDetails = ({ difference }: { difference: Difference }) => {
  const { kind, object, problem, expected, found, action, since } = difference;
  const rows = [
    ["object", `${kind} ${object}`],
    ["problem", since > 0 ? `${problem} since ${clock(since)}` : problem],
    ["expected", expected],
    ["found", found || "nothing"],
    ["repair", action],
  ] as const;
  return (
    <dl class="difference small muted">
      {rows.map(([name, text]) => [
        <dt class="faint">{name}</dt>,
        <dd>
          <WithCode text={text || "–"} />
        </dd>,
      ])}
    </dl>
  );
};

export const Filter = ({ hint }: { hint: string }) => (
  <input
    class="filter"
    type="search"
    placeholder={`${hint}  /`}
    aria-label={hint}
    value={route.value.query.find ?? ""}
    onInput={(event) => replaceQuery({ find: event.currentTarget.value })}
  />
);

/** Whether one of the texts contains what was typed into the filter. */
export const matchesFilter = (...texts: readonly string[]): boolean => {
  const { find } = route.value.query;
  return !find || texts.join(" ").toLowerCase().includes(find.toLowerCase());
};

/** A choice between a few views of the same thing. Key B selects the next one. */
export const Switch = ({
  name,
  choices,
}: {
  name: string;
  choices: readonly (readonly [value: string, text: string])[];
}) => {
  const current = route.value.query[name] ?? "";
  return (
    <fieldset class="switch">
      {choices.map(([value, text]) => (
        <a
          key={value}
          href={here({ [name]: value, pick: undefined, cell: undefined })}
          aria-current={current === value ? "true" : undefined}
        >
          {text}
        </a>
      ))}
    </fieldset>
  );
};

export const Head = ({
  title,
  text,
  children,
}: {
  title: ComponentChildren;
  text?: ComponentChildren;
  children?: ComponentChildren;
}) => (
  <div class="head">
    <h1>{title}</h1>
    <span class="muted">{text}</span>
    <div class="end">{children}</div>
  </div>
);

/** Says why a part of the page is empty. */
export const Missing = ({ children }: { children: ComponentChildren }) => <p class="missing muted">{children}</p>;
