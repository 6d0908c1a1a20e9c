// Reads a client's stream whose first message says what it wants.
import { TswarmError } from "#base/errors.ts";

type Message = { readonly input?: { readonly $case: string; readonly value: unknown } | undefined };
type ValueOf<M extends Message, Kind> = Extract<M["input"], { $case: Kind }>["value"];

/** Splits the first message from the others. Throws `invalid` if it is of another kind. `what`: such as "a build". */
export const firstInput = async <M extends Message, Kind extends string>(
  messages: AsyncIterable<M>,
  kind: Kind,
  what: string,
): Promise<[ValueOf<M, Kind>, AsyncIterator<M>]> => {
  const rest = messages[Symbol.asyncIterator]();
  const { done, value } = await rest.next();
  if (!done && value.input?.$case === kind) return [value.input.value, rest];
  throw new TswarmError("invalid", `the first message of ${what} must be \`${kind}\``);
};

/** Yields the bytes of the messages `data`, up to `dataEnd` or the end of the stream. */
export async function* inputData(messages: AsyncIterator<Message>): AsyncGenerator<Uint8Array> {
  for (let next = await messages.next(); !next.done; next = await messages.next()) {
    if (next.value.input?.$case === "dataEnd") return;
    if (next.value.input?.$case === "data") yield next.value.input.value as Uint8Array;
  }
}

/** Returns the same messages, with the first one as `change` returns it. Throws like `firstInput`. */
export const withStart = async <M extends Message, Kind extends string>(
  messages: AsyncIterable<M>,
  kind: Kind,
  what: string,
  change: (start: ValueOf<M, Kind>) => ValueOf<M, Kind> | Promise<ValueOf<M, Kind>>,
): Promise<AsyncIterable<M>> => {
  const [start, rest] = await firstInput(messages, kind, what);
  const waiting = [{ input: { $case: kind, value: await change(start) } } as unknown as M];
  const next = async (): Promise<IteratorResult<M>> => (waiting.length > 0 ? { value: waiting.pop()! } : rest.next());
  return { [Symbol.asyncIterator]: () => ({ next }) };
};
