// Dashboards and proxies list all containers again and again, and few of them change in between. Translating a container and
// encoding it is most of the work, so its JSON is kept for as long as the agent returns the same object for it.
import { isDeepStrictEqual } from "node:util";
import { statusText } from "#engine-api/translate/container/state.ts";
import { containerSummary, type Surroundings } from "#engine-api/translate/container/summary.ts";
import type { Task } from "#proto/gen/types.ts";

type Cached = {
  readonly otherNames: readonly string[] | undefined;
  /** The fields without `Status`, which depends on the time, and without the opening brace. */
  readonly json: string;
};

/**
 * Returns the JSON array of the `containerSummary` of each task.
 * @param names from `linkNames`
 */
export type EncodeSummaries = (
  tasks: readonly Task[],
  surroundings: Surroundings,
  names: ReadonlyMap<string, readonly string[]>,
) => string;

export const createSummaryCache = (): EncodeSummaries => {
  let cache = new WeakMap<Task, Cached>();
  let cachedFor: Omit<Surroundings, "now"> | undefined;

  const fieldsOf = (task: Task, surroundings: Surroundings, otherNames: Cached["otherNames"]): string => {
    const cached = cache.get(task);
    if (cached !== undefined && isDeepStrictEqual(cached.otherNames, otherNames)) return cached.json;
    const json = JSON.stringify({ ...containerSummary(task, surroundings, otherNames), Status: undefined }).slice(1);
    cache.set(task, { otherNames, json });
    return json;
  };

  return (tasks, surroundings, names) => {
    const { now, ...lasting } = surroundings;
    if (!isDeepStrictEqual(lasting, cachedFor)) cache = new WeakMap();
    cachedFor = lasting;
    const encode = (task: Task): string =>
      `{"Status":${JSON.stringify(statusText(task, now))},${fieldsOf(task, surroundings, names.get(task.name))}`;
    return `[${tasks.map(encode).join(",")}]`;
  };
};
