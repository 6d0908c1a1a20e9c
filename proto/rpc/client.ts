// A typed gRPC client on top of grpc-js. Unary calls return promises, streams are async iterables, and errors are
// TswarmErrors.

import {
  type CallOptions,
  type ChannelCredentials,
  Client,
  type ClientDuplexStream,
  type ClientOptions,
  type ClientReadableStream,
  type ClientWritableStream,
  credentials,
  Metadata,
  type ServiceError,
} from "@grpc/grpc-js";
import { createLatch } from "#base/latch.ts";
import { serverName } from "#base/node/pki.ts";
import {
  type MethodDefinition,
  methodPath,
  PACKED_LINES_HEADER,
  REQUEST_ID_HEADER,
  type Request,
  type Response,
  type RpcDefinition,
  USER_HEADER,
} from "#proto/rpc/definition.ts";
import { errorOfCall } from "#proto/rpc/lost-connection.ts";
import { NO_PROXY } from "#proto/rpc/no-proxy.ts";
import { hasPieces, joinResponse, PIECES_HEADER } from "#proto/rpc/pieces.ts";
import { prepareGrpc } from "#proto/rpc/prepare-grpc.ts";
import { tuneClientWindows } from "#proto/rpc/receive-window.ts";
import { encodeRequest, MAX_REQUEST_BYTES } from "#proto/rpc/request.ts";
import { fromServiceError } from "#proto/rpc/status.ts";

export type RpcOptions = {
  readonly signal?: AbortSignal;
  readonly deadlineMs?: number;
  /** See REQUEST_ID_HEADER. */
  readonly requestId?: string;
  /** For whom the call is made, see USER_HEADER. */
  readonly user?: string | undefined;
  /** See PACKED_LINES_HEADER. */
  readonly packsLines?: boolean;
  /** Called when a call with a response stream has ended, even if the caller is not reading from it at that moment. */
  readonly onOver?: () => void;
};

type ClientMethod<M extends MethodDefinition> = M["requestStream"] extends true
  ? M["responseStream"] extends true
    ? (requests: AsyncIterable<Request<M>>, options?: RpcOptions) => AsyncIterable<Response<M>>
    : (requests: AsyncIterable<Request<M>>, options?: RpcOptions) => Promise<Response<M>>
  : M["responseStream"] extends true
    ? (request: Request<M>, options?: RpcOptions) => AsyncIterable<Response<M>>
    : (request: Request<M>, options?: RpcOptions) => Promise<Response<M>>;

export type RpcClient<D extends RpcDefinition> = { readonly [K in keyof D["methods"]]: ClientMethod<D["methods"][K]> };

/** A client that asks for no pieces gets a whole list as one message. See pieces.ts. */
export const MAX_RESPONSE_BYTES = 64 << 20;

/** Every TLS channel to a manager needs this: Node.js refuses an IP address as the name of a server (RFC 6066 section 3). */
export const MANAGER_SERVER_NAME: ClientOptions = { "grpc.ssl_target_name_override": serverName("manager") };

/**
 * A channel to `address`: "unix:/path", "host:port" or "[v6]:port". It connects when it is first used. The caller must
 * close it with `.close()`.
 */
export const openChannel = (
  address: string,
  security: ChannelCredentials = credentials.createInsecure(),
  options: ClientOptions = {},
): Client => {
  prepareGrpc();
  tuneClientWindows();
  return new Client(address, security, {
    ...NO_PROXY,
    "grpc.max_receive_message_length": MAX_RESPONSE_BYTES,
    "grpc.max_send_message_length": MAX_REQUEST_BYTES,
    // The default backoff of up to two minutes is too long for managers that restart.
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 2_000,
    "grpc.enable_retries": 0,
    "grpc.enable_channelz": 0,
    // A process on this host accepts connections as soon as it has restarted, so retry more often.
    ...(address.startsWith("unix:")
      ? { "grpc.default_authority": "localhost", "grpc.max_reconnect_backoff_ms": 200 }
      : MANAGER_SERVER_NAME),
    ...options,
  });
};

/**
 * Keepalive for calls to managers. If the connection is interrupted, calls fail after 2 s instead of hanging for
 * minutes.
 */
export const MANAGER_KEEPALIVE: ClientOptions = {
  "grpc.keepalive_time_ms": 1_000,
  "grpc.keepalive_timeout_ms": 1_000,
};

/**
 * Whether `channel` connects within `timeoutMs`. Sends no request, so the caller can safely try another address
 * afterwards.
 */
export const connected = (channel: Client, timeoutMs: number): Promise<boolean> =>
  new Promise((resolve) => channel.waitForReady(Date.now() + timeoutMs, (error) => resolve(error === undefined)));

/** Requests are encoded before they are passed to grpc-js, because it hides the reason if encoding fails. */
const raw = (bytes: Buffer): Buffer => bytes;

/** Writes all messages of `source` to the call, with backpressure. Stops when the call has ended. */
const pump = async (
  method: MethodDefinition,
  source: AsyncIterable<unknown>,
  call: ClientWritableStream<Buffer> | ClientDuplexStream<Buffer, unknown>,
) => {
  const over = createLatch();
  for (const event of ["close", "error", "status"]) call.once(event, over.open);
  const iterator = source[Symbol.asyncIterator]();
  try {
    for (;;) {
      const step = await over.untilOpen(iterator.next());
      if (over.isOpen() || !step || step.done) break;
      if (!call.write(encodeRequest(method, step.value)))
        await over.untilOpen(new Promise<void>((resolve) => call.once("drain", resolve)));
      if (over.isOpen()) break;
    }
    if (!over.isOpen()) call.end();
  } catch (error) {
    call.cancel();
    throw error;
  } finally {
    // Not awaited, because a generator that is blocked in an `await` of its own would never return.
    void iterator.return?.()?.catch(() => {});
  }
};

/**
 * Yields the responses of a call. `sendError` returns the error that ended the stream of requests, if there was one.
 */
async function* responses(
  call: ClientReadableStream<unknown> | ClientDuplexStream<Buffer, unknown>,
  options: RpcOptions,
  sendError: () => unknown,
): AsyncGenerator<unknown> {
  const abort = () => call.cancel();
  options.signal?.addEventListener("abort", abort, { once: true });
  if (options.onOver) call.once("status", options.onOver);
  try {
    if (options.signal?.aborted) call.cancel();
    for await (const message of call) yield message;
  } catch (error) {
    throw sendError() ?? fromServiceError(error as ServiceError);
  } finally {
    options.signal?.removeEventListener("abort", abort);
    call.cancel();
  }
}

type Start = (done: (error: ServiceError | null, value?: unknown) => void) => { cancel(): void };

/** Returns the only response of the call that `start` makes. */
const single = (start: Start, options: RpcOptions): Promise<unknown> =>
  new Promise((resolve, reject) => {
    const call = start((error, value) => {
      options.signal?.removeEventListener("abort", abort);
      if (error) reject(fromServiceError(error));
      else resolve(value);
    });
    const abort = () => call.cancel();
    if (options.signal?.aborted) abort();
    else options.signal?.addEventListener("abort", abort, { once: true });
  });

/** Returns the function that calls a method. Its `input` is a request, or a stream of requests. */
const callerOf = (definition: RpcDefinition, method: MethodDefinition, channel: Client) => {
  const route = [methodPath(definition, method), raw, (bytes: Buffer) => method.responseType.decode(bytes)] as const;
  return (input: unknown, options: RpcOptions = {}): unknown => {
    const metadata = new Metadata();
    if (options.requestId !== undefined) metadata.set(REQUEST_ID_HEADER, options.requestId);
    if (options.packsLines) metadata.set(PACKED_LINES_HEADER, "1");
    if (options.user) metadata.set(USER_HEADER, encodeURIComponent(options.user));
    const limits: CallOptions = options.deadlineMs === undefined ? {} : { deadline: Date.now() + options.deadlineMs };
    let sendError: unknown;
    /** If sending fails, `pump` cancels the call, and the reader gets that error. */
    const sending = <Call extends Parameters<typeof pump>[2]>(call: Call): Call => {
      pump(method, input as AsyncIterable<unknown>, call).catch((error) => {
        sendError = error;
      });
      return call;
    };
    const readStream = (): AsyncGenerator<unknown> => {
      const call = method.requestStream
        ? sending(channel.makeBidiStreamRequest(...route, metadata, limits))
        : channel.makeServerStreamRequest(...route, encodeRequest(method, input), metadata, limits);
      return responses(call, options, () => sendError);
    };
    if (hasPieces(method)) {
      metadata.set(PIECES_HEADER, "1");
      return new Promise((resolve) => resolve(joinResponse(method, readStream())));
    }
    if (method.responseStream) return readStream();
    const start: Start = (done) =>
      method.requestStream
        ? sending(channel.makeClientStreamRequest(...route, metadata, limits, done))
        : channel.makeUnaryRequest(...route, encodeRequest(method, input), metadata, limits, done);
    return single(start, options).catch((error) => {
      throw sendError ?? errorOfCall(definition, method, input, error);
    });
  };
};

/** Creates a client for one of the `…Definition`s in proto/gen. Several clients can share a channel. */
export const createClient = <D extends RpcDefinition>(definition: D, channel: Client): RpcClient<D> =>
  Object.fromEntries(
    Object.entries(definition.methods).map(([name, method]) => [name, callerOf(definition, method, channel)]),
  ) as RpcClient<D>;
