// A minimal gRPC client on top of node:http2. Most commands of tsctl run for 50 ms, and loading grpc-js would take 40 ms.
// Unlike grpc-js, it can also use a connection that the server has opened.
// Wire format: github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md. There is no compression, retrying or load balancing.

import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import { TswarmError } from "#base/errors.ts";
import { createLatch } from "#base/latch.ts";
import { ErrorDetail } from "#proto/gen/control.ts";
import {
  CLIENT_VERSION_HEADER,
  type MethodDefinition,
  methodPath,
  type RpcDefinition,
  TIME_HEADER,
} from "#proto/rpc/definition.ts";
import { fromErrorDetail, fromStatus, TRAILER } from "#proto/rpc/error-detail.ts";
import { LOST } from "#proto/rpc/lost-connection.ts";
import { tuneClientWindows } from "#proto/rpc/receive-window.ts";
import { encodeRequest } from "#proto/rpc/request.ts";
import { resetStream } from "#proto/rpc/reset-stream.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

const header = (headers: IncomingHttpHeaders, name: string): string => {
  const value = headers[name];
  return (Array.isArray(value) ? value[0] : value) ?? "";
};

const errorOf = (trailers: IncomingHttpHeaders): TswarmError | undefined => {
  const status = header(trailers, "grpc-status");
  if (status === "0") return undefined;
  const packed = header(trailers, TRAILER);
  if (packed !== "") return fromErrorDetail(ErrorDetail.decode(Buffer.from(packed, "base64")));
  const message = decodeURIComponent(header(trailers, "grpc-message").replace(/%(?![0-9a-f]{2})/gi, "%25"));
  return status === ""
    ? new TswarmError("unavailable", LOST)
    : fromStatus(Number(status), message || `gRPC status ${status}`);
};

const frame = (message: Uint8Array): Buffer => {
  const out = Buffer.allocUnsafe(5 + message.length);
  out[0] = 0;
  out.writeUInt32BE(message.length, 1);
  out.set(message, 5);
  return out;
};

/** Splits a byte stream into messages. A chunk may contain several messages or a part of one. */
async function* messages(stream: AsyncIterable<Buffer>, maxBytes: number): AsyncGenerator<Buffer> {
  let held: Buffer[] = [];
  let size = 0;
  let wanted = 5;
  for await (const chunk of stream) {
    held.push(chunk);
    size += chunk.length;
    while (size >= wanted) {
      const all = held.length === 1 ? held[0]! : Buffer.concat(held);
      wanted = 5 + all.readUInt32BE(1);
      if (wanted - 5 > maxBytes) throw new TswarmError("invalid", `a response has more than ${maxBytes} bytes`);
      if (size < wanted) {
        held = [all];
        break;
      }
      if (all[0] !== 0) throw new TswarmError("internal", "the server compressed a message that must not be");
      yield all.subarray(5, wanted);
      held = [all.subarray(wanted)];
      size -= wanted;
      wanted = 5;
    }
  }
}

const send = async (stream: ClientHttp2Stream, method: MethodDefinition, requests: AsyncIterable<unknown>) => {
  const closed = createLatch();
  stream.once("close", closed.open);
  const iterator = requests[Symbol.asyncIterator]();
  for (;;) {
    const step = await closed.untilOpen(iterator.next());
    if (!step || step.done || !stream.writable) break;
    const more = stream.write(frame(encodeRequest(method, step.value)));
    if (!more) await closed.untilOpen(new Promise<void>((resolve) => stream.once("drain", resolve)));
  }
  if (!stream.destroyed) stream.end();
  // Don't wait for this: a generator that is waiting for input would never return.
  void iterator.return?.()?.catch(() => {});
};

export type CallOptions = {
  readonly signal?: AbortSignal | undefined;
  /** The metadata of the call. */
  readonly headers?: OutgoingHttpHeaders;
  /** The size of the largest message that a server may send, if it is not trusted. */
  readonly maxResponseBytes?: number;
  /** Called with the server's time, in ms since the epoch, when the response begins. */
  readonly onTime?: ((time: number) => void) | undefined;
};

/** Performs one unary or streaming call. Yields the messages of the response. Throws TswarmError if the call fails. */
export async function* call(
  session: ClientHttp2Session,
  definition: RpcDefinition,
  method: MethodDefinition,
  requests: AsyncIterable<unknown>,
  { signal, headers: metadata, maxResponseBytes = Number.POSITIVE_INFINITY, onTime }: CallOptions = {},
): AsyncGenerator<unknown> {
  if (signal?.aborted) throw new TswarmError("cancelled", "cancelled");
  tuneClientWindows();
  const stream = session.request({
    ":method": "POST",
    ":path": methodPath(definition, method),
    "content-type": "application/grpc",
    te: "trailers",
    [CLIENT_VERSION_HEADER]: CLUSTER_VERSION,
    ...metadata,
  });
  let trailers: IncomingHttpHeaders | undefined;
  // A response without a message has its status in the first headers ("Trailers-Only").
  stream.once("response", (headers) => {
    const time = Number(header(headers, TIME_HEADER));
    if (time > 0) onTime?.(time);
    if (headers["grpc-status"] !== undefined) trailers = headers;
  });
  stream.once("trailers", (headers) => {
    trailers = headers;
  });
  const abort = () => resetStream(stream, 8);
  signal?.addEventListener("abort", abort, { once: true });
  let failed: unknown;
  send(stream, method, requests).catch((error) => {
    failed = error;
    resetStream(stream, 8);
  });
  try {
    for await (const bytes of messages(stream, maxResponseBytes)) yield method.responseType.decode(bytes);
    if (failed !== undefined) throw failed;
    if (signal?.aborted) throw new TswarmError("cancelled", "cancelled");
    const error = errorOf(trailers ?? {});
    if (error) throw error;
  } catch (error) {
    if (failed !== undefined) throw failed;
    if (signal?.aborted) throw new TswarmError("cancelled", "cancelled");
    if (error instanceof TswarmError) throw error;
    if (trailers) throw errorOf(trailers) ?? error;
    throw new TswarmError("unavailable", `${LOST.text}: ${(error as Error).message}`, {
      info: LOST.info,
      cause: error,
    });
  } finally {
    signal?.removeEventListener("abort", abort);
    if (!stream.closed) resetStream(stream, 8);
  }
}
