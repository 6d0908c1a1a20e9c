// What the event kinds see of a command: the changes of its objects, and the state after it.

import { kindOfFile } from "#control-plane/state/keys.ts";
import type { ReadTx, StateBatch, StateEvent, TableName, Tables } from "#control-plane/state/types.ts";
import type { SharedFile } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

export type AppliedCommand = {
  /** The state right after the command. */
  readonly state: ReadTx;
  /** An object as it was before the command. */
  former<T extends TableName>(table: T, id: string): Tables[T] | undefined;
  /** Whether the command created a task for this slot. */
  createsTask(serviceId: string, slot: number): boolean;
  /** Whether the command gave the name of one secret or config to another one, which is its new version. */
  replacesFile(file: SharedFile): boolean;
};

/** The change of one object. `before` is undefined if it was created, `after` if it was removed. */
export type Change<T extends TableName> = {
  readonly before: Tables[T] | undefined;
  readonly after: Tables[T] | undefined;
  readonly command: AppliedCommand;
};

const fileKey = (file: SharedFile): string => `${kindOfFile(file.spec)} ${specName(file.spec)}`;

/** @param state must be as the command left it */
export const appliedCommand = (state: ReadTx, { events }: Pick<StateBatch, "events">): AppliedCommand => {
  // Most commands contain no event that needs these sets.
  let slots: ReadonlySet<string> | undefined;
  let files: ReadonlySet<string> | undefined;
  let changed: ReadonlyMap<string, StateEvent> | undefined;
  const newSlots = (): Set<string> => {
    const found = new Set<string>();
    for (const { table, action, object } of events)
      if (table === "task" && action === "create") found.add(`${object.serviceId}/${object.slot}`);
    return found;
  };
  /** The names that a file lost and another one got. */
  const newVersions = (): Set<string> => {
    const changes = events.filter(({ table }) => table === "file");
    const lost = new Set(changes.flatMap(({ previous }) => (previous ? fileKey(previous as SharedFile) : [])));
    const named = changes.filter(({ previous }) => previous === undefined || (previous as SharedFile).retired);
    const got = named.map(({ object }) => fileKey(object as SharedFile));
    return new Set(got.filter((key) => lost.has(key)));
  };
  return {
    state,
    former<T extends TableName>(table: T, id: string) {
      changed ??= new Map(events.map((event) => [`${event.table}/${event.object.id}`, event]));
      const event = changed.get(`${table}/${id}`);
      return event ? (event.previous as Tables[T] | undefined) : state.get(table, id);
    },
    createsTask: (serviceId, slot) => (slots ??= newSlots()).has(`${serviceId}/${slot}`),
    replacesFile: (file) => (files ??= newVersions()).has(fileKey(file)),
  };
};
