// Streams changes of the cluster state to clients, so that tsctl never has to poll.

import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { withoutSecrets } from "#control-plane/api/control/without-secrets.ts";
import { withoutData } from "#control-plane/operations/secrets/files.ts";
import { TABLE_NAMES } from "#control-plane/state/tables.ts";
import type { State, StateBatch, StateEvent, TableName } from "#control-plane/state/types.ts";
import type { WatchRequest, WatchResponse, WatchSelector } from "#proto/gen/control.ts";
import type { Cluster, SharedFile, StoreObject } from "#proto/gen/types.ts";
import { groupsOf, PIECE_BYTES } from "#proto/rpc/pieces.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** The object as clients may see it. */
const forClients = (table: TableName, object: StateEvent["object"]): StateEvent["object"] => {
  if (table === "cluster") return withoutSecrets(object as Cluster);
  return table === "file" ? withoutData(object as SharedFile) : object;
};

const toObject = ({ table }: StateEvent, value: StateEvent["object"] | undefined): StoreObject | undefined =>
  value === undefined ? undefined : ({ object: { $case: table, value: forClients(table, value) } } as StoreObject);

const FIELDS = ["table", "id", "serviceId", "nodeId"] as const;
type Field = (typeof FIELDS)[number];
type Matcher = (event: StateEvent) => boolean;

/** The selector with all fields of the event's object. */
const selectorOf = ({ table, object }: StateEvent): WatchSelector => {
  const { serviceId = "", nodeId = "" } = table === "task" ? object : {};
  return { table, id: object.id, serviceId, nodeId };
};

/** A client gets these tables only if a selector names them. */
const ON_REQUEST = ["move", "backup", "restore"];

/** Its time does not depend on the number of selectors, because it runs for every change while the client watches. */
const matcherOf = (selectors: readonly WatchSelector[]): Matcher => {
  const hidden = new Set(ON_REQUEST.filter((name) => !selectors.some(({ table }) => table === name)));
  if (selectors.length === 0) return ({ table }) => !hidden.has(table);
  const usedFields = (selector: WatchSelector): Field[] => FIELDS.filter((field) => selector[field] !== "");
  const groups = [...Map.groupBy(selectors, (selector) => usedFields(selector).join()).values()].map((group) => {
    const fields = usedFields(group[0]!);
    const keyOf = (selector: WatchSelector): string => fields.map((field) => selector[field]).join("\0");
    return { keyOf, keys: new Set(group.map(keyOf)) };
  });
  return (event) => {
    if (hidden.has(event.table)) return false;
    const selector = selectorOf(event);
    return groups.some(({ keyOf, keys }) => keys.has(keyOf(selector)));
  };
};

/** These have keys, credentials or the managers' own records. */
const INTERNAL: ReadonlySet<string> = new Set([
  "certificate",
  "user",
  "release",
  "revision",
  "tag",
  "copy",
  "declaration",
  "volume",
  "loss",
  "receiver",
  "silence",
]);
const isForClients: Matcher = ({ table }) => !INTERNAL.has(table);

const toResponse = (batch: Pick<StateBatch, "index" | "events">, matches: Matcher): WatchResponse => ({
  version: batch.index,
  events: batch.events
    .filter((event) => isForClients(event) && matches(event))
    .map((event) => ({
      action: event.action,
      object: toObject(event, event.object),
      previous: toObject(event, event.previous),
    })),
  snapshot: false,
});

type Watched = Pick<State, "watch" | "index" | "since" | "all">;

/**
 * A client with more unread data than this is disconnected, so that a suspended client can't fill the manager's memory.
 */
const MAX_UNREAD_BYTES = 16 << 20;

const restartNeeded = (why: string): TswarmError =>
  new TswarmError("unavailable", `${why}: read the state again, then watch from there`);

/** A small command can remove hundreds of large tasks. */
const MAX_CHANGE_BYTES = 8 << 20;

/** Only the last message of a change has its version, so that a client that is interrupted before gets all of it again. */
const splitChange = ({ version, events }: WatchResponse): WatchResponse[] =>
  [...groupsOf(events, MAX_CHANGE_BYTES)].map((group, i, groups) => ({
    version: i === groups.length - 1 ? version : version - 1,
    events: group,
    snapshot: false,
  }));

/** Maximum number of objects per message of a snapshot. */
const SNAPSHOT_PIECE = 500;

/** Captures the state when it is called. The messages are created lazily. */
const snapshotOf = (state: Watched, matches: Matcher): Generator<WatchResponse> => {
  const version = state.index;
  const events = TABLE_NAMES.flatMap((table) =>
    [...(state.all(table) as Iterable<StateEvent["object"]>)].map(
      (object) => ({ table, action: "create", object, previous: undefined }) as StateEvent,
    ),
  );
  return (function* () {
    for (let at = 0; at < events.length; at += SNAPSHOT_PIECE) {
      const piece = { index: version, events: events.slice(at, at + SNAPSHOT_PIECE) };
      const response = toResponse(piece, matches);
      for (const group of groupsOf(response.events, PIECE_BYTES)) yield { version, events: group, snapshot: true };
    }
  })();
};

/**
 * Streams changes of the state, after a snapshot or the changes since the version `since`. The first message without
 * `snapshot` contains no events, only the version that the following changes are based on. Throws `unavailable` if
 * events were lost for this client. The client must then call again with the last version that it received.
 */
export async function* watchState(
  state: Watched,
  { selectors, since }: WatchRequest,
  { signal }: RpcContext,
): AsyncGenerator<WatchResponse> {
  const matches = matcherOf(selectors);
  const missed = since === undefined ? [] : state.since(since);
  const snapshot = missed === undefined ? snapshotOf(state, matches) : [];
  // A new leader may not have applied yet what the client received from its predecessor.
  const from = missed === undefined || since === undefined ? state.index : since;
  const queue = createQueue<WatchResponse>(messageBytes);
  const cutOff = (why: string): void => {
    stop();
    queue.abort(restartNeeded(why));
  };
  const stop = state.watch((batch) => {
    if (batch.restored) return cutOff("the manager restored its state from a snapshot");
    if (queue.size > MAX_UNREAD_BYTES) return cutOff(`the client has not read ${queue.size >> 20} MiB of changes`);
    if (batch.index <= from) return;
    const response = toResponse(batch, matches);
    if (response.events.length > 0) queue.push(response);
  });
  if (signal.aborted) queue.end();
  signal.addEventListener("abort", () => queue.end(), { once: true });
  try {
    yield* snapshot;
    yield { version: from, events: [], snapshot: false };
    for (const batch of missed ?? []) yield* splitChange(toResponse(batch, matches));
    for await (const response of queue) yield* splitChange(response);
  } finally {
    stop();
  }
}
