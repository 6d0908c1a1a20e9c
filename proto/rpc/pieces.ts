// A list can be larger than any message, and encoding it at once would block the leader. So a client may ask with a header for
// the response in several messages. All are from one version of the state.
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import type { MethodDefinition } from "#proto/rpc/definition.ts";

export const PIECES_HEADER = "tswarm-pieces";

/** Small enough to encode in a few milliseconds. */
export const PIECE_BYTES = 512 << 10;

/** Whether the response of a unary method has lists that grow with the cluster. */
export const hasPieces = ({ name }: MethodDefinition): boolean => name.startsWith("List") || name === "GetNetwork";

/** Splits items into groups of about `maxBytes`, lazily. A larger item is a group of its own. */
export function* groupsOf<T>(items: Iterable<T>, maxBytes: number): Generator<T[]> {
  let group: T[] = [];
  let bytes = 0;
  for (const item of items) {
    const size = messageBytes(item);
    if (group.length > 0 && bytes + size > maxBytes) {
      yield group;
      group = [];
      bytes = 0;
    }
    group.push(item);
    bytes += size;
  }
  if (group.length > 0) yield group;
}

/** The lists of a response are in its `view`, if it has one. */
type Message = { readonly view?: Message; readonly [field: string]: unknown };

const listsOf = (message: Message): [string, unknown[]][] =>
  Object.entries(message.view ?? message).filter((entry): entry is [string, unknown[]] => Array.isArray(entry[1]));

/** Yields at least one message. Each has a part of one list, and all fields that are not lists. */
export function* splitResponse(response: unknown): Generator<unknown> {
  const message = response as Message;
  const lists = listsOf(message);
  if (lists.every(([, items]) => items.length === 0)) yield message;
  const empty = { ...(message.view ?? message), ...Object.fromEntries(lists.map(([field]) => [field, []])) };
  for (const [field, items] of lists)
    for (const group of groupsOf(items, PIECE_BYTES)) {
      const piece = { ...empty, [field]: group };
      yield message.view === undefined ? piece : { ...message, view: piece };
    }
}

/** The reverse of `splitResponse`. Rejects if the call fails, so that a part of a list never counts as the whole. */
export const joinResponse = async (method: MethodDefinition, pieces: AsyncIterable<unknown>): Promise<unknown> => {
  let whole: Message | undefined;
  for await (const piece of pieces as AsyncIterable<Message>) {
    whole ??= piece;
    if (whole === piece) continue;
    const lists = new Map(listsOf(whole));
    for (const [field, items] of listsOf(piece)) for (const item of items) lists.get(field)!.push(item);
  }
  if (whole === undefined) throw new TswarmError("internal", `${method.name} answered without a message`);
  return whole;
};
