// What a route of Docker's Engine API gets and returns. A route only calls gRPC and translates. The server
// (http/server.ts) does everything else: versions, errors, JSON, streams and hijacked connections.

import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { type Connection, type Control, connectionTo } from "#client/connection.ts";
import type { EventLog } from "#engine-api/event-log.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import type { RpcClient } from "#proto/rpc/client.ts";

/**
 * The only access that routes have to the node and the cluster: the services that tsctl uses too, and the events that were seen
 * there.
 */
export type Api = {
  readonly control: Control;
  readonly local: RpcClient<NodeLocalDefinition>;
  readonly events: EventLog;
};

/**
 * Docker's clients would take the end of a stream for the end of what they follow, so it waits for a leader without a limit.
 * @param isFollowing false for an answer that is expected at once
 */
export const managersOf = ({ control }: Api, isFollowing = true): Connection =>
  connectionTo(control, isFollowing ? Number.POSITIVE_INFINITY : 0);

export type Call = {
  /** The parts of the path that have names in the route: `{id}` is `params.id`. */
  readonly params: Readonly<Record<string, string>>;
  /** See `http/query.ts` for flags, numbers and filters. */
  readonly query: URLSearchParams;
  /** The minor number of the version in the path: 41 for /v1.41/…. Without a version, the newest one. */
  readonly version: number;
  /** The raw request, for headers and for bodies that are streams. */
  readonly request: IncomingMessage;
  /** Aborted when the client has closed the connection, or has received the whole answer. */
  readonly signal: AbortSignal;
  /**
   * Reads the body as JSON. An absent body is an empty object. Throws `invalid` if it is not a JSON object. The fields still
   * have to be checked.
   */
  body(): Promise<Record<string, unknown>>;
};

export type Headers = Readonly<Record<string, string>>;

/** An answer with JSON. Without `body` and `json`, it is empty, and the default status is 204. */
export type JsonAnswer = {
  readonly status?: number;
  readonly headers?: Headers;
  readonly body?: unknown;
  /** A body that is already encoded. */
  readonly json?: string;
};

/**
 * An answer that is sent in pieces. The headers are sent immediately, before the first piece. An error in the stream breaks
 * the connection, so streams that can report errors in their own format should do that.
 */
export type StreamAnswer = {
  readonly status?: number;
  readonly headers?: Headers;
  readonly stream: AsyncIterable<Uint8Array | string>;
};

/**
 * An answer that takes over the connection, for input and output at the same time. `serve` reads what the client sends, until
 * the client closes its half, and writes what it gets. The connection is closed when `serve` has ended.
 * Read it with `iterator({ destroyOnReturn: false })`, because a plain `for await` destroys both halves at the end of the input.
 */
export type HijackAnswer = {
  readonly contentType: string;
  readonly serve: (connection: Duplex) => Promise<void>;
};

/**
 * Like a HijackAnswer, but each write is a binary message of a WebSocket. If the handshake fails, `serveMessages` is not called,
 * and the signal of the call is aborted.
 */
export type WebSocketAnswer = { readonly serveMessages: (connection: Duplex) => Promise<void> };

export type Answer = JsonAnswer | StreamAnswer | HijackAnswer | WebSocketAnswer;

export type Method = "GET" | "HEAD" | "POST" | "PUT" | "DELETE";

/**
 * `path` is that of Docker's specification, without the version: "/networks/{id}". A parameter may contain slashes, because
 * names of images do. Errors are thrown as TswarmErrors.
 */
export type Route = {
  readonly method: Method;
  readonly path: string;
  readonly handle: (call: Call, api: Api) => Answer | Promise<Answer>;
  /** The route also works while the node is in no cluster. For others, a private cluster is created. */
  readonly isWithoutCluster?: boolean;
  /** Clients repeat this GET request while they wait. Its answer is kept until the state of the cluster changes. */
  readonly isPolled?: boolean;
  /** Limits for how long a polled answer is kept, if it depends on more than the state. */
  readonly keptMs?: number;
  /**
   * A GET request that the read-only socket refuses too: its answer may contain secrets, such as the files of a container, or
   * the node uses its credentials for it.
   */
  readonly isPrivileged?: boolean | ((query: URLSearchParams) => boolean);
};
