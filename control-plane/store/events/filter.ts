import { fieldError } from "#base/errors.ts";
import type { Event, Filter } from "#proto/gen/control.ts";
import { isNameOrId } from "#proto/model/object-names.ts";
import { EVENT_KINDS } from "./kinds.ts";

type Matcher = (event: Event, value: string) => boolean;

const KINDS = Object.values(EVENT_KINDS).flat();
/** Standalone containers have the events of tasks. */
const TYPES: ReadonlySet<string> = new Set([...KINDS.map(({ type }) => type), "container"]);
const ACTIONS: ReadonlySet<string> = new Set(KINDS.map(({ action }) => action));

/** Every task is a container, as in Docker. */
const typesOf = ({ type }: Event): readonly string[] => (type === "task" ? ["task", "container"] : [type]);

/** Matches events about one object. */
const ofType =
  (type: string): Matcher =>
  (event, value) =>
    typesOf(event).includes(type) && isNameOrId(value, event.name, event.id);

const MATCHERS: Readonly<Record<string, Matcher>> = {
  type: (event, value) => typesOf(event).includes(value),
  event: ({ action }, value) => action === value,
  service: ({ serviceId, service }, value) => isNameOrId(value, service, serviceId),
  node: ({ nodeId, node }, value) => isNameOrId(value, node, nodeId),
  stack: ({ stack }, value) => stack === value,
  user: ({ user, author }, value) => author?.account === value || (user === value && value !== ""),
  task: ofType("task"),
  container: ofType("container"),
  network: ofType("network"),
  volume: ofType("volume"),
  secret: ofType("secret"),
  config: ofType("config"),
};

const checkFilter = ({ key, values }: Filter): void => {
  if (!Object.hasOwn(MATCHERS, key))
    throw fieldError("invalid", `filter ${key}`, "there is no such filter", `Use ${Object.keys(MATCHERS).join(", ")}`);
  const known = { type: TYPES, event: ACTIONS }[key];
  const wrong = values.find((value) => known?.has(value) === false);
  if (known !== undefined && wrong !== undefined)
    throw fieldError("invalid", `filter ${key}`, `there is no ${key} "${wrong}"`, `Use ${[...known].join(", ")}`);
};

/**
 * Returns a function that tells whether an event matches all filters. The values of one filter are alternatives. Throws
 * `invalid` for unknown filters, types and actions.
 */
export const eventFilter = (filters: readonly Filter[]): ((event: Event) => boolean) => {
  for (const filter of filters) checkFilter(filter);
  return (event) => filters.every(({ key, values }) => values.some((value) => MATCHERS[key]!(event, value)));
};
