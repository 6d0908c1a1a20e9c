// Registers services on a grpc-js server. A call is either handled here, by typed async functions and generators, or
// forwarded unchanged to another process: agents forward calls to a manager, followers to the leader. Thrown errors are
// sent as gRPC statuses with details.

import type { Http2Stream } from "node:http2";
import { finished } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { PeerCertificate } from "node:tls";
import type {
  Client,
  ClientDuplexStream,
  Server,
  ServerDuplexStream,
  ServiceDefinition,
  ServiceError,
  UntypedServiceImplementation,
} from "@grpc/grpc-js";
import { Metadata, type MetadataValue } from "@grpc/grpc-js";
import { decodeOrThrow, type ErrorCode, fieldError, TswarmError } from "#base/errors.ts";
import { createLatch } from "#base/latch.ts";
import { issuedAt } from "#base/node/pki.ts";
import { clientVersionOf } from "#proto/rpc/client-version.ts";
import {
  CLIENT_VERSION_HEADER,
  type MethodDefinition,
  methodPath,
  PACKED_LINES_HEADER,
  REQUEST_ID_HEADER,
  type Request,
  type Response,
  type RpcDefinition,
  TIME_HEADER,
  TOKEN_HEADER,
  USER_HEADER,
  VIEWER_HEADER,
} from "#proto/rpc/definition.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";
import { hasPieces, PIECES_HEADER, splitResponse } from "#proto/rpc/pieces.ts";
import { type CountingReader, noReadLimit, type ReadLimit } from "#proto/rpc/read-limit.ts";
import { tuneWindow } from "#proto/rpc/receive-window.ts";
import { forwardedError, toServiceError } from "#proto/rpc/status.ts";
import { decodeCompletely } from "#proto/rpc/unknown-fields.ts";

/** The identity of a caller, from its certificate. */
export type Peer = {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly role: "manager" | "worker";
  /** Absent for calls over a Unix socket, whose callers act as the node itself. */
  readonly certificate?: {
    /** Common name of the CA that signed it. */
    readonly issuer: string;
    /** ms since the epoch */
    readonly issuedAt: number;
    /** An expired certificate can only be used to request a new one. */
    readonly isExpired?: boolean;
  };
};

export type RpcContext = {
  readonly peer: Peer | undefined;
  /** The address of the original caller, "host:port". Empty if a forwarding manager did not name it. */
  readonly address: string;
  /** The name of the user whose token the caller has. `peer` is undefined then. */
  readonly account?: string;
  /** The same, or else a name that nobody verifies, such as "eva@laptop". */
  readonly user?: string;
  /** The cluster version of the original caller's program, if it is known. */
  readonly clientVersion?: number;
  /** Equal for all attempts of one change, and different for other callers and methods. Absent unless the caller sent an id. */
  readonly requestId?: string | undefined;
  /** See PACKED_LINES_HEADER. */
  readonly packsLines?: boolean;
  /** The headers of the call. */
  readonly metadata?: Metadata;
  /** Aborted when the call is cancelled or has ended, or when its connection is lost. */
  readonly signal: AbortSignal;
  /**
   * Ends the call immediately, without a status, and discards unsent messages. A regular end would wait until they are
   * sent, which never happens if the caller has stopped reading.
   */
  reset(): void;
};

type Handler<M extends MethodDefinition> = M["requestStream"] extends true
  ? M["responseStream"] extends true
    ? (requests: AsyncIterable<Request<M>>, context: RpcContext) => AsyncIterable<Response<M>>
    : (requests: AsyncIterable<Request<M>>, context: RpcContext) => Promise<Response<M>>
  : M["responseStream"] extends true
    ? (request: Request<M>, context: RpcContext) => AsyncIterable<Response<M>>
    : (request: Request<M>, context: RpcContext) => Promise<Response<M>>;

/** The handlers of a service, by method name. */
export type Handlers<D extends RpcDefinition> = { readonly [K in keyof D["methods"]]: Handler<D["methods"][K]> };

/**
 * Finds the process to forward a call to. Returns `undefined` if this process must handle it. Throws to refuse the
 * call.
 */
export type FindServer = (method: string) => Client | undefined | Promise<Client | undefined>;

/** `viewer`: see VIEWER_HEADER. At least one is present. */
export type UserClaim = { readonly token: string | undefined; readonly viewer: string | undefined };

/** What a service offers to the users of a cluster. */
export type UserAccess = {
  /**
   * Runs in the process to which the client is connected, before anything is read. Rejects with `unauthenticated`.
   * @param over aborted when the call has ended
   */
  authenticate(token: string, connection: string, over: AbortSignal): Promise<void>;
  /**
   * Throws `unauthenticated` if there is no such user. Calls `end` when the user loses its rights. `leave` must be called
   * when the call has ended.
   */
  admit(
    method: string,
    claim: UserClaim,
    end: (reason: TswarmError) => void,
  ): { readonly account: string; readonly handler: (request: unknown, context: RpcContext) => unknown; leave(): void };
};

/**
 * Finds the handler of a call that this process answers itself although it forwards others. Decides by the first message.
 */
export type FindOwnHandler = (
  first: unknown,
  // biome-ignore lint/suspicious/noExplicitAny: the definition determines which of the four signatures it has
) => ((request: any, context: RpcContext) => unknown) | undefined;

/** The caller is authenticated and authorised by the process that handles the call, not by one that forwards it. */
export type ServiceOptions = {
  /** Runs before `identify`, to update the state that it uses. Throws if this process can't handle the call now. */
  readonly refresh?: (method: string) => void | Promise<void>;
  /**
   * Returns the current identity and role of the holder of a certificate. Throws to refuse. Default: those in the
   * certificate.
   */
  readonly identify?: (certified: Peer) => Peer;
  /** Decides whether the caller may call the method. Throws to refuse. */
  readonly guard?: (method: string, context: Pick<RpcContext, "peer">) => void;
  /** Limits the work of decoding the caller's messages. Default: no limit. */
  readonly readLimit?: (peer: Peer | undefined, account?: string) => ReadLimit;
  readonly forwardTo?: FindServer;
  /** By method name. Calls in the name of a user are forwarded nevertheless. */
  readonly own?: Readonly<Record<string, FindOwnHandler>>;
  /** Without it, tokens have no effect, and calls in the name of a viewer are refused. With a token, `guard` is not asked. */
  readonly users?: UserAccess;
  /** Refuses calls without a token, before they are read or forwarded. */
  readonly needsToken?: boolean;
  /**
   * Refuses requests with fields that this version does not know. Not for services between nodes, because these have
   * different versions during an upgrade.
   */
  readonly isForUsers?: boolean;
  /** The caller of connections without a certificate. On a Unix socket this is the node itself. */
  readonly local?: Peer;
  /** Clients with an expired certificate, by "host:port". For TLS they have no certificate. */
  readonly expired?: ReadonlyMap<string, Peer>;
  /** Called for each call that was refused because of the caller. `peer`: the identity in its certificate. */
  readonly onRefused?: (peer: Peer | undefined, address: string, error: TswarmError) => void;
};

type Call = ServerDuplexStream<Buffer, Buffer>;

/**
 * Header of calls that a manager forwards to the leader. It contains the original caller as JSON, or "null" for a
 * caller without a certificate. It is only accepted from current managers, and only by services that are forwarded. The
 * leader handles such a call itself or refuses it, so a call is never forwarded in circles. Agents forward calls in
 * their own name, without this header.
 */
const FORWARDED = "tswarm-forwarded";
/** "host:port" of the original caller. */
const CALLER_ADDRESS = "tswarm-caller-address";

const raw = (bytes: Buffer): Buffer => bytes;

/** Subject of a node certificate: CN = node id, O = cluster id, OU = tswarm-manager | tswarm-worker. */
export const peerOfCertificate = (certificate: PeerCertificate): Peer | undefined => {
  const subject = certificate.subject as Partial<Record<string, string>> | undefined;
  if (!subject?.CN) return undefined;
  return {
    nodeId: subject.CN,
    clusterId: subject.O ?? "",
    role: subject.OU === "tswarm-manager" ? "manager" : "worker",
    certificate: {
      issuer: (certificate.issuer as Partial<Record<string, string>>).CN ?? "",
      issuedAt: issuedAt(certificate.serialNumber),
    },
  };
};

/** The client of a call, as named in its certificate. */
export const peerOf = (call: Pick<Call, "getAuthContext">): Peer | undefined => {
  const certificate = call.getAuthContext()?.sslPeerCertificate;
  return certificate && peerOfCertificate(certificate);
};

/** HTTP/2 error codes (RFC 9113 section 7). */
const HTTP2 = { noError: 0, cancel: 8 } as const;

/** The HTTP/2 stream of a call. Private in grpc-js, but servers have no other way to reset a stream. */
const http2Stream = (call: Call): Http2Stream => (call as unknown as { call: { stream: Http2Stream } }).call.stream;

/** Writes the responses of a call and tracks when they were sent. */
const createWriter = (call: Call, { hasHeaders = false } = {}) => {
  let unsent = 0;
  let onFlushed = (): void => {};
  // Also called for messages that are not sent because the call ends first.
  const sent = (): void => {
    if (--unsent === 0) onFlushed();
  };
  let hasBegun = hasHeaders;
  const begin = (): void => {
    hasBegun = true;
    const headers = new Metadata();
    headers.set(TIME_HEADER, String(Date.now()));
    call.sendMetadata(headers);
  };
  return {
    /** Returns false if the buffer is full: wait for "drain" before the next message. */
    write(bytes: Buffer): boolean {
      if (!hasBegun) begin();
      unsent++;
      return call.write(bytes, sent);
    },
    /** Resolves when all messages were passed to the connection. */
    flushed: (): Promise<void> =>
      new Promise((resolve) => {
        onFlushed = resolve;
        if (unsent === 0) resolve();
      }),
  };
};
type Writer = ReturnType<typeof createWriter>;

/** Writes all messages of `source` to the call, with backpressure. */
const send = async (
  call: Call,
  writer: Writer,
  source: AsyncIterable<unknown>,
  encode: (m: unknown) => Buffer,
  signal: AbortSignal,
) => {
  const aborted = createLatch();
  signal.addEventListener("abort", aborted.open, { once: true });
  const iterator = source[Symbol.asyncIterator]();
  const writeAll = async (): Promise<void> => {
    for (let step = await iterator.next(); !step.done && !aborted.isOpen(); step = await iterator.next())
      if (!writer.write(encode(step.value))) await new Promise<void>((resolve) => call.once("drain", resolve));
  };
  try {
    await aborted.untilOpen(writeAll());
  } finally {
    // Not awaited, because a generator that is blocked in an `await` of its own would never return. It can observe the
    // signal.
    void iterator.return?.()?.catch(() => {});
  }
};

/**
 * Iterates over the requests of a call. Ending the iteration does not destroy the call, because its status has not been sent
 * yet. `Readable.iterator` can do the same, but creates more than twice as many objects for each message.
 */
const requestsOf = (call: Call, decode: (bytes: Buffer) => unknown): AsyncIterable<unknown> => {
  let wake = (): void => {};
  let ended: { readonly error: Error | null | undefined } | undefined;
  call.on("readable", () => wake());
  finished(call, { writable: false }, (error) => {
    ended = { error };
    wake();
  });
  const next = async (): Promise<IteratorResult<unknown, undefined>> => {
    for (;;) {
      const bytes = call.destroyed ? null : (call.read() as Buffer | null);
      if (bytes !== null) return { done: false, value: await decode(bytes) };
      if (ended?.error) throw ended.error;
      // After a connection loss, grpc-js ends the requests as if they were complete. But then the stream is closed.
      if (ended && http2Stream(call).closed)
        throw new TswarmError("unavailable", "the connection to the caller was lost");
      if (ended) return { done: true, value: undefined };
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  };
  return { [Symbol.asyncIterator]: () => ({ next }) };
};

/**
 * Maximum time to receive the message of a unary request. Incomplete messages occupy memory. The largest one (4 MiB)
 * takes 17 s at 2 Mbit/s.
 */
const REQUEST_MS = 20_000;

/** The message of a unary request. Rejects with `timeout` if it does not arrive in time, `invalid` if there is none. */
const onlyRequest = async (call: Call, requests: AsyncIterator<unknown>, name: string): Promise<unknown> => {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    late.reject(new TswarmError("timeout", `the request of ${name} did not arrive within ${REQUEST_MS / 1000} s`));
    // Reset the stream, because grpc-js would buffer what the client still sends. The status is sent first (RFC 9113
    // section 8.1).
    setImmediate(() => http2Stream(call).close(HTTP2.noError));
  }, REQUEST_MS);
  try {
    const { value } = await Promise.race([requests.next(), late.promise]);
    if (value === undefined) throw new TswarmError("invalid", `${name} was called without a request`);
    return value;
  } finally {
    clearTimeout(timer);
  }
};

/** Lets other work run after each piece of a large response. */
async function* pacedPieces(response: unknown): AsyncGenerator<unknown> {
  let count = 0;
  for (const piece of splitResponse(response)) {
    if (count++ > 0) await nextTurn();
    yield piece;
  }
}

/**
 * Runs the handler of a call. gRPC uses the same framing for all calls, so unary calls are handled as streams with one
 * message.
 */
const handle = async (
  call: Call,
  writer: Writer,
  method: MethodDefinition,
  // biome-ignore lint/suspicious/noExplicitAny: the definition determines which of the four signatures it has
  handler: (request: any, context: RpcContext) => any,
  context: RpcContext,
  { isForUsers, readLimit }: Pick<ServiceOptions, "isForUsers" | "readLimit">,
): Promise<void> => {
  const encode = (message: unknown): Buffer => encodeMessage(method.responseType, message);
  const decode = (bytes: Buffer, reader: CountingReader): unknown =>
    isForUsers ? decodeCompletely(method, bytes, reader) : method.requestType.decode(reader);
  const limited = readLimit?.(context.peer, context.account) ?? noReadLimit;
  const requests = requestsOf(call, (bytes) =>
    limited(bytes, (reader) => decodeOrThrow("invalid", `the request of ${method.name}`, () => decode(bytes, reader))),
  );
  const request = method.requestStream
    ? requests
    : await onlyRequest(call, requests[Symbol.asyncIterator](), method.name);
  if (method.responseStream) await send(call, writer, handler(request, context), encode, context.signal);
  else if (hasPieces(method) && call.metadata.get(PIECES_HEADER).length > 0)
    await send(call, writer, pacedPieces(await handler(request, context)), encode, context.signal);
  else writer.write(encode(await handler(request, context)));
};

/** Returns the first message of a call, which stays in the stream. Undefined if there is none. */
const peek = async (call: Call): Promise<Buffer | undefined> => {
  const message = await new Promise<Buffer | null>((resolve) => {
    const look = (): void => {
      const read = call.read() as Buffer | null;
      if (read !== null || call.readableEnded || call.destroyed) resolve(read);
      else call.once("readable", look);
    };
    look();
  });
  if (message !== null) call.unshift(message);
  return message ?? undefined;
};

const findOwnHandler = async (call: Call, method: MethodDefinition, find: FindOwnHandler | undefined) => {
  if (find === undefined || [VIEWER_HEADER, TOKEN_HEADER].some((name) => call.metadata.get(name).length > 0))
    return undefined;
  const first = await peek(call);
  return (
    first && find(decodeOrThrow("invalid", `the request of ${method.name}`, () => method.requestType.decode(first)))
  );
};

/** Errors that are caused by the identity of the caller. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set(["forbidden", "removed", "unauthenticated"]);

const unchanged = (peer: Peer): Peer => peer;

const isPeer = (named: Partial<Peer> | null): named is Peer =>
  typeof named?.nodeId === "string" && typeof named.clusterId === "string" && typeof named.role === "string";

/**
 * The original caller from the header, or undefined for a caller without a certificate. Throws `invalid`. A named
 * caller without certificate data must be the forwarding manager (`via`) itself: the call came over its Unix socket.
 */
const originalCaller = (header: MetadataValue, via: Peer | undefined): Peer | undefined => {
  const named = decodeOrThrow("invalid", FORWARDED, () => JSON.parse(header.toString()) as Partial<Peer> | null);
  if (named === null) return undefined;
  if (isPeer(named) && (named.certificate !== undefined || named.nodeId === via?.nodeId)) return named;
  throw fieldError("invalid", FORWARDED, "it does not name a caller", "Call without this header");
};

/** Users get this error for a moment after the node that they are connected to was demoted. */
const mayNotForward = (peer: Peer | undefined): TswarmError =>
  fieldError(
    "forbidden",
    "node",
    `${peer?.nodeId ?? "a client without a certificate"} is not a manager, and only managers can forward requests`,
    "Run the command on a manager",
  );

/**
 * The error for a caller whose request was forwarded by a manager that the leader refuses. It can try again: during a
 * rotation of the CA, a manager that has just started may use its former certificate for a moment.
 */
const forwarderRefused = (error: TswarmError): TswarmError =>
  new TswarmError("unavailable", `the leader refused the manager that forwarded this request: ${error.message}`, {
    cause: error,
  });

const MAX_USER_LENGTH = 100;

const userOf = (call: Call): string => {
  const [user = ""] = call.metadata.get(USER_HEADER);
  return decodeOrThrow("invalid", USER_HEADER, () => decodeURIComponent(user.toString())).slice(0, MAX_USER_LENGTH);
};

const requestIdOf = (call: Call, method: string, caller: string): string | undefined => {
  const [id] = call.metadata.get(REQUEST_ID_HEADER);
  if (id === undefined) return undefined;
  if (/^[\w-]{16,64}$/.test(String(id))) return `${caller}/${method}/${id}`;
  throw fieldError("invalid", REQUEST_ID_HEADER, "it is not 16 to 64 letters, digits and dashes", "Send a random UUID");
};

const packsLinesOf = ({ metadata }: Call): boolean => metadata.get(PACKED_LINES_HEADER).length > 0;

const claimOf = ({ metadata }: Call, { users }: ServiceOptions): UserClaim => ({
  token:
    users &&
    metadata
      .get(TOKEN_HEADER)[0]
      ?.toString()
      .replace(/^Bearer +/i, ""),
  viewer: metadata.get(VIEWER_HEADER)[0]?.toString(),
});

const authenticate = async (call: Call, { token }: UserClaim, { users, needsToken }: ServiceOptions): Promise<void> => {
  if (token === undefined && needsToken)
    throw fieldError("unauthenticated", "token", "the call has none", `Send it in the header ${TOKEN_HEADER}`);
  if (token === undefined) return;
  const over = new AbortController();
  call.once("close", () => over.abort());
  if (call.destroyed) over.abort();
  await users!.authenticate(token, call.getPeer(), over.signal);
};

const notForViewers = (method: string): TswarmError =>
  fieldError("forbidden", "viewer", `viewers can't call ${method}`, "Run a command of tsctl on a manager");

/**
 * `caller`: the original caller, null if it has no certificate. If undefined, the call is forwarded in the name of this
 * process.
 */
const forward = (call: Call, path: string, channel: Client, caller: Peer | null | undefined): void => {
  const metadata = new Metadata();
  for (const header of [
    TOKEN_HEADER,
    VIEWER_HEADER,
    USER_HEADER,
    PIECES_HEADER,
    PACKED_LINES_HEADER,
    REQUEST_ID_HEADER,
  ])
    for (const value of call.metadata.get(header)) metadata.add(header, value);
  const clientVersion = clientVersionOf(call.metadata);
  if (clientVersion !== undefined) metadata.set(CLIENT_VERSION_HEADER, String(clientVersion));
  if (caller !== undefined) {
    metadata.set(FORWARDED, JSON.stringify(caller));
    metadata.set(CALLER_ADDRESS, call.getPeer());
  }
  const onward: ClientDuplexStream<Buffer, Buffer> = channel.makeBidiStreamRequest(path, raw, raw, metadata);
  call.on("cancelled", () => onward.cancel());
  call.on("data", (message: Buffer) => {
    if (onward.write(message)) return;
    call.pause();
    onward.once("drain", () => call.resume());
  });
  call.on("end", () => onward.end());
  onward.on("metadata", (received: Metadata) => {
    const headers = new Metadata();
    for (const value of received.get(TIME_HEADER)) headers.set(TIME_HEADER, value);
    call.sendMetadata(headers);
  });
  const writer = createWriter(call, { hasHeaders: true });
  let hasFailed = false;
  onward.on("data", (message: Buffer) => {
    if (hasFailed || writer.write(message)) return;
    onward.pause();
    call.once("drain", () => onward.resume());
  });
  onward.on("end", () => hasFailed || call.end());
  onward.on("error", async (error: ServiceError) => {
    hasFailed = true;
    // As in `serve`: with unsent messages, the call would end without a status.
    await writer.flushed();
    call.emit("error", forwardedError(error));
  });
};

const serve = async (
  call: Call,
  name: string,
  path: string,
  method: MethodDefinition,
  handlers: Readonly<Record<string, unknown>> | undefined,
  options: ServiceOptions,
): Promise<void> => {
  const controller = new AbortController();
  const writer = createWriter(call);
  const cancelled = createLatch();
  call.on("cancelled", () => {
    controller.abort();
    cancelled.open();
  });
  let certified: Peer | undefined;
  /** The caller that a refusal refers to. */
  let caller: Peer | undefined;
  /** Whether `caller` is a manager that forwards the call for somebody else, and is being checked. */
  let isForwarder = false;
  /** Why the call had to end, although the handler has not failed. */
  let ended: TswarmError | undefined;
  let leave = (): void => {};
  try {
    // Read the certificate before the first `await`: it is not available after the connection has closed.
    caller = certified = peerOf(call) ?? options.expired?.get(call.getPeer());
    const isAnonymous = http2Stream(call).session?.encrypted === true && peerOf(call) === undefined;
    if (!isAnonymous) tuneWindow(http2Stream(call));
    const own = await findOwnHandler(call, method, options.own?.[name]);
    if (own !== undefined) {
      const packsLines = packsLinesOf(call);
      const context = {
        peer: options.local,
        address: call.getPeer(),
        packsLines,
        signal: controller.signal,
        reset: () => {},
      };
      await handle(call, writer, method, own, context, { isForUsers: true });
      call.end();
      return;
    }
    const claim = claimOf(call, options);
    const [header] = options.forwardTo ? call.metadata.get(FORWARDED) : [];
    if (options.needsToken || header === undefined) {
      await authenticate(call, claim, options);
      if (isAnonymous && claim.token !== undefined) tuneWindow(http2Stream(call));
    }
    const channel = await options.forwardTo?.(name);
    if (channel) {
      if (handlers && call.metadata.get(FORWARDED).length > 0)
        throw new TswarmError("not_leader", "the leader changed while the call was forwarded to it. Try again.");
      forward(call, path, channel, handlers && (certified ?? options.local ?? null));
      return;
    }
    await options.refresh?.(name);
    const identify = options.identify ?? unchanged;
    isForwarder = header !== undefined;
    let peer = certified === undefined ? options.local : identify(certified);
    isForwarder = false;
    if (header !== undefined) {
      if (peer?.role !== "manager") throw mayNotForward(peer);
      caller = originalCaller(header, certified);
      peer = caller && identify(caller);
    }
    if (claim.token === undefined) options.guard?.(name, { peer });
    if (claim.viewer !== undefined && (options.users === undefined || peer?.role === "worker"))
      throw notForViewers(name);
    const end = (reason: TswarmError): void => {
      // The answer to a single request may be all that tells a user that it has replaced its own token.
      if (!method.responseStream && !method.requestStream) return;
      ended = reason;
      controller.abort();
    };
    const user = (claim.token ?? claim.viewer) === undefined ? undefined : options.users!.admit(name, claim, end);
    if (user !== undefined) leave = user.leave;
    const context: RpcContext = {
      ...(user ? { peer: undefined, account: user.account, user: user.account } : { peer, user: userOf(call) }),
      address: header === undefined ? call.getPeer() : String(call.metadata.get(CALLER_ADDRESS)[0] ?? ""),
      requestId: requestIdOf(call, name, user ? `user/${user.account}` : (peer?.nodeId ?? "")),
      clientVersion: clientVersionOf(call.metadata),
      packsLines: packsLinesOf(call),
      metadata: call.metadata,
      signal: controller.signal,
      reset: () => http2Stream(call).close(HTTP2.cancel),
    };
    const handler =
      user?.handler ?? (handlers![name] as (request: unknown, context: RpcContext) => unknown).bind(handlers);
    await handle(call, writer, method, handler, context, options);
    if (ended) throw ended;
    call.end();
  } catch (thrown) {
    const error = ended ?? TswarmError.from(thrown);
    const isRefused = REFUSALS.has(error.code);
    if (isRefused) options.onRefused?.(caller, call.getPeer(), error);
    // Wait until all messages were sent. Otherwise grpc-js ends the call without a status, and the client would wait
    // forever.
    await cancelled.untilOpen(writer.flushed());
    call.emit("error", toServiceError(isRefused && isForwarder ? forwarderRefused(error) : error));
  } finally {
    leave();
    controller.abort();
  }
};

/**
 * Registers a service on the server. `handlers` can be undefined if all calls are forwarded.
 */
export const addService = <D extends RpcDefinition>(
  server: Server,
  definition: D,
  handlers: Handlers<D> | undefined,
  options: ServiceOptions = {},
): void => {
  const service: Record<string, ServiceDefinition[string]> = {};
  const implementation: UntypedServiceImplementation = {};
  for (const [name, method] of Object.entries(definition.methods)) {
    const path = methodPath(definition, method);
    service[name] = {
      path,
      requestStream: true,
      responseStream: true,
      requestSerialize: raw,
      requestDeserialize: raw,
      responseSerialize: raw,
      responseDeserialize: raw,
    };
    implementation[name] = (call: Call) =>
      void serve(call, name, path, method, handlers as Readonly<Record<string, unknown>> | undefined, options);
  }
  server.addService(service, implementation);
};

/** Registers one method that anybody may call. Its request is never read, so it takes no memory. */
export const addOpenMethod = <M extends MethodDefinition>(
  server: Server,
  definition: RpcDefinition,
  method: M,
  answer: () => Promise<Response<M>>,
): void => {
  const handler = (call: Call): void =>
    void answer().then(
      (response) => {
        call.write(encodeMessage(method.responseType, response));
        call.end();
      },
      (error) => call.emit("error", toServiceError(TswarmError.from(error))),
    );
  server.register(methodPath(definition, method), handler as never, raw, raw, "bidi");
};
