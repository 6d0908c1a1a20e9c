// The part of a node view that was not sent to the agent yet. However slowly the agent reads, the newest state of each item
// waits here, and nothing of the items of networks: they are read when the next message is created.
import { encodeItem } from "#control-plane/nodes/dispatcher/encode-views.ts";
import type { ViewChanges } from "#control-plane/nodes/view/node-views.ts";
import { type Assignment, type Assignments, Assignments_Kind, type NetworkItems } from "#proto/gen/dispatcher.ts";

export type UnsentView = {
  /** Must be called for each change of the view, even if only the networks have changed. */
  change(changes: ViewChanges): void;
  /** Creates the next message. Returns undefined if nothing has changed since the last one. */
  next(): Assignments | undefined;
  /** The sequence of the last message; 0 before the first one. */
  readonly sequence: number;
  /** The sequence of the message that contains all current changes, even if it was not created yet. */
  readonly newest: number;
  /** The size of waiting changes, without the complete view at the beginning. */
  readonly bytes: number;
};

/**
 * @param complete the whole view without the items of networks, which is sent with the first message
 * @param readNetworks returns all items of the node's networks when it is called first, and later their changes
 */
export const createUnsentView = (complete: ViewChanges, readNetworks: () => NetworkItems[]): UnsentView => {
  type Entry = { readonly item: Assignment | undefined; readonly bytes: number };
  let items = new Map<string, Entry>(complete.put.map((item) => [item.key, { item, bytes: 0 }]));
  let isDue = true;
  let bytes = 0;
  let sequence = 0;
  const set = (key: string, item: Assignment | undefined): void => {
    const entry = { item, bytes: key.length + (item === undefined ? 0 : encodeItem(item).length) };
    bytes += entry.bytes - (items.get(key)?.bytes ?? 0);
    items.set(key, entry);
  };
  return {
    change(changes) {
      isDue = true;
      for (const key of changes.remove) set(key, undefined);
      for (const item of changes.put) set(item.key, item);
    },
    next() {
      if (!isDue) return undefined;
      const isFirst = sequence === 0;
      const put: Assignment[] = [];
      const remove: string[] = [];
      for (const [key, { item }] of items) {
        if (item !== undefined) put.push(item);
        else if (!isFirst) remove.push(key);
      }
      items = new Map();
      isDue = false;
      bytes = 0;
      const kind = isFirst ? Assignments_Kind.COMPLETE : Assignments_Kind.INCREMENTAL;
      const appliesTo = sequence++;
      return { kind, appliesTo, sequence, put, remove, networks: readNetworks() };
    },
    get sequence() {
      return sequence;
    },
    get newest() {
      return sequence + (isDue ? 1 : 0);
    },
    get bytes() {
      return bytes;
    },
  };
};
