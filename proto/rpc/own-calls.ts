// Performs streaming calls in the caller's process if it has their handler, so that their data need not pass a socket twice.
import { addAbortListener } from "node:events";
import { TswarmError } from "#base/errors.ts";
import { createLatch, type Latch } from "#base/latch.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { noteTraffic } from "#base/node/buffer-garbage.ts";
import type { RpcClient, RpcOptions } from "#proto/rpc/client.ts";
import type { RpcDefinition } from "#proto/rpc/definition.ts";
import type { FindOwnHandler } from "#proto/rpc/server.ts";

type Stream = (input: unknown, options?: RpcOptions) => AsyncIterable<unknown>;

/** Yields `first` and the rest. Throws `cancelled` when `over` opens, as both ends of a call do. */
async function* untilOver(
  rest: AsyncIterator<unknown>,
  over: Latch,
  first?: IteratorResult<unknown>,
): AsyncGenerator<unknown> {
  try {
    for (
      let step = first ?? (await over.untilOpen(rest.next()));
      !step?.done;
      step = await over.untilOpen(rest.next())
    ) {
      if (step === undefined) throw new TswarmError("cancelled", "the call was cancelled");
      noteTraffic(messageBytes(step.value));
      yield step.value;
    }
  } finally {
    // Not awaited, because a generator that is blocked in an `await` of its own would never return.
    void rest.return?.()?.catch(() => {});
  }
}

const preferOwn = (find: FindOwnHandler, remote: Stream, hasInputs: boolean): Stream =>
  async function* (input, options = {}) {
    const ended = new AbortController();
    const over = createLatch();
    const end = (): void => {
      ended.abort();
      over.open();
    };
    using _ = options.signal && addAbortListener(options.signal, end);
    try {
      const inputs = hasInputs ? (input as AsyncIterable<unknown>)[Symbol.asyncIterator]() : undefined;
      const first = await inputs?.next();
      const request = inputs ? untilOver(inputs, over, first) : input;
      const handler = first?.done ? undefined : find(first?.value ?? input);
      if (handler === undefined) return yield* remote(request, options);
      const { packsLines = false } = options;
      const answers = handler(request, { peer: undefined, address: "", packsLines, signal: ended.signal, reset: end });
      yield* untilOver((answers as AsyncIterable<unknown>)[Symbol.asyncIterator](), over);
    } catch (error) {
      throw TswarmError.from(error);
    } finally {
      end();
    }
  };

/** @param own the option of the server behind `client` */
export const withOwnCalls = <D extends RpcDefinition>(
  definition: D,
  client: RpcClient<D>,
  own: Readonly<Record<string, FindOwnHandler>>,
): RpcClient<D> => {
  const streams = Object.entries(own).flatMap(([name, find]) => {
    const { requestStream, responseStream } = definition.methods[name]!;
    return responseStream ? [[name, preferOwn(find, client[name] as Stream, requestStream)]] : [];
  });
  return { ...client, ...Object.fromEntries(streams) };
};
