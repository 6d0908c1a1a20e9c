// Clients send the version of the object from which they have made their change. Reports of progress raise that version too, but only
// another spec makes the change stale. Nothing is stored: a manager that has just started accepts only the present version.

import { sameData } from "#base/same-data.ts";
import type { State } from "#control-plane/state/types.ts";

/** Returns a function that turns a client's version into the present one, if the spec has been the same since. */
export const followSpecVersions = (
  state: Pick<State, "watch" | "get">,
  table: "service" | "node",
): ((id: string, version: number) => number) => {
  /** The earliest known version with the present spec, by id. */
  const since = new Map<string, number>();
  state.watch(({ events, restored }) => {
    if (restored) since.clear();
    for (const event of events) {
      if (event.table !== table) continue;
      const { action, object, previous } = event;
      if (action !== "update" || !sameData(object.spec, previous?.spec)) since.delete(object.id);
      else if (!since.has(object.id)) since.set(object.id, previous!.meta!.version);
    }
  });
  return (id, version) => {
    const present = state.get(table, id)?.meta?.version ?? 0;
    return version >= (since.get(id) ?? present) && version <= present ? present : version;
  };
};
