// RPC clients for commands. They have the types of proto/rpc/client.ts and share one HTTP/2 connection.

import { connect as connectHttp2 } from "node:http2";
import { connect as connectSocket, type Socket } from "node:net";
import { hostname, userInfo } from "node:os";
import type { Duplex } from "node:stream";
import { connect as connectTls } from "node:tls";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { repeatChanges } from "#client/repeat-changes.ts";
import { untilLeaderAnswers } from "#client/retry.ts";
import type { RpcClient, RpcOptions } from "#proto/rpc/client.ts";
import {
  type MethodDefinition,
  PACKED_LINES_HEADER,
  REQUEST_ID_HEADER,
  type RpcDefinition,
  TOKEN_HEADER,
  USER_HEADER,
  VIEWER_HEADER,
} from "#proto/rpc/definition.ts";
import { call } from "#proto/rpc/http2-call.ts";
import { errorOfCall, isRead } from "#proto/rpc/lost-connection.ts";
import { joinResponse, PIECES_HEADER } from "#proto/rpc/pieces.ts";
import { withFieldNames } from "#proto/rpc/unknown-fields.ts";
import { isSshHost } from "#tsctl/context.ts";

/** The address of a host and, for TCP, the certificates in PEM format. */
export type Endpoint = {
  readonly host: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  /** That of a user, in place of a certificate. */
  readonly token?: string;
};

export type Connection = {
  /** @param viewer the credential of the viewer in whose name calls are made. Such calls can only read. */
  client<D extends RpcDefinition>(definition: D, viewer?: string): RpcClient<D>;
  /** The same connection, with the token of a user in its calls. The server must have been verified. */
  withToken(token: string): Connection;
  close(): void;
  /** Resolves when the connection is closed, by either side. */
  readonly closed: Promise<void>;
};

/** With sudo, the one who has called it. */
const USER = encodeURIComponent(`${process.env.SUDO_USER || userInfo().username}@${hostname()}`);

export const hostAndPort = (address: string): { host: string; port: number } => {
  const match = /^(?:\[([^\]]+)\]|([^:]+)):(\d+)$/.exec(address);
  if (!match)
    throw new TswarmError(
      "invalid",
      `"${address}" is not an address. Write unix:/path, ssh://user@host, host:port or [v6]:port.`,
    );
  return { host: match[1] ?? match[2]!, port: Number(match[3]) };
};

const openSocket = (endpoint: Endpoint): Socket => {
  if (/^unix:.*\/docker(-ro)?\.sock$/.test(endpoint.host))
    throw new TswarmError(
      "invalid",
      `${endpoint.host} is the socket for Docker's clients. Use the agent's tswarm.sock.`,
    );
  if (endpoint.host.startsWith("unix:")) return connectSocket(endpoint.host.slice("unix:".length).replace(/^\/\//, ""));
  // Only a token works with a list of hosts.
  const { host, port } = hostAndPort(endpoint.host.replace(/^tcp:\/\//, "").split(",", 1)[0]!);
  if (endpoint.ca === undefined)
    throw new TswarmError(
      "invalid",
      `connections to ${endpoint.host} need certificates or a token. Set TSWARM_TOKEN to the token of a user, or run: ` +
        `tsctl context create NAME --host ${endpoint.host} --ca FILE --cert FILE --key FILE`,
    );
  return connectTls({
    host,
    port,
    ca: endpoint.ca,
    ...(endpoint.cert === undefined ? {} : { cert: endpoint.cert }),
    ...(endpoint.key === undefined ? {} : { key: endpoint.key }),
    ALPNProtocols: ["h2"],
    // Certificates contain node ids instead of host names. Check that the server is a manager, so that no worker can
    // impersonate one.
    checkServerIdentity: (_host, { subject }) =>
      subject.OU === "tswarm-manager" ? undefined : new Error("the server's certificate is not that of a manager"),
  });
};

async function* singleRequest(request: unknown): AsyncGenerator<unknown> {
  yield request;
}

/** Connects to a Unix socket, or with TLS. Rejects with the error of the connection. */
export const dial = async (endpoint: Endpoint): Promise<Duplex> => {
  const socket = openSocket(endpoint);
  await new Promise<void>((resolve, reject) => {
    socket.once("error", reject);
    socket.once(endpoint.host.startsWith("unix:") ? "connect" : "secureConnect", () => {
      socket.removeListener("error", reject);
      resolve();
    });
  });
  return socket;
};

/**
 * Resolves once connected. Errors of the connection itself are thrown here, not by the first call.
 * @param onTime called with the server's time, in ms since the epoch, when a response begins
 */
export const connect = async (endpoint: Endpoint, onTime?: (time: number) => void): Promise<Connection> => {
  if (!isSshHost(endpoint.host)) return connectOver(await dial(endpoint), onTime);
  const { dialKeptSsh } = await import("#tsctl/connection/kept-ssh.ts");
  return connectOver(await dialKeptSsh(endpoint.host), onTime);
};

/** Names the fields of a request that an older server refuses. */
async function* withNamedFields(
  responses: AsyncIterable<unknown>,
  method: MethodDefinition,
  request: unknown,
): AsyncGenerator<unknown> {
  try {
    yield* responses;
  } catch (error) {
    throw withFieldNames(error, method, request);
  }
}

/** Calls the server at the other end of an open connection. */
export const connectOver = (socket: Duplex, onTime?: (time: number) => void): Connection => {
  const session = connectHttp2("http://localhost", { createConnection: () => socket });
  // The calls in progress report the error.
  session.on("error", () => {});
  // An ssh that has ended never confirms the end of its input, and Node.js would wait for that.
  socket.once("end", () => socket.destroy());
  const closed = new Promise<void>((resolve) => session.once("close", resolve));
  const isConnected = (): boolean => !session.closed && !session.destroyed;

  const client = <D extends RpcDefinition>(definition: D, viewer?: string, token?: string): RpcClient<D> => {
    const headers = {
      ...(token === undefined ? { [USER_HEADER]: USER } : { [TOKEN_HEADER]: `Bearer ${token}` }),
      [PIECES_HEADER]: "1",
      ...(viewer === undefined ? {} : { [VIEWER_HEADER]: viewer }),
    };
    const methods: Record<string, unknown> = {};
    for (const [name, method] of Object.entries(definition.methods)) {
      const open = (input: unknown, { signal, requestId, packsLines }: RpcOptions): AsyncGenerator<unknown> => {
        const requests = method.requestStream ? (input as AsyncIterable<unknown>) : singleRequest(input);
        const sent = {
          ...headers,
          [REQUEST_ID_HEADER]: requestId,
          [PACKED_LINES_HEADER]: packsLines ? "1" : undefined,
        };
        const answers = call(session, definition, method, requests, { signal, headers: sent, onTime });
        return method.requestStream ? answers : withNamedFields(answers, method, input);
      };
      const ask = (input: unknown, options: RpcOptions): Promise<unknown> =>
        joinResponse(method, open(input, options)).catch((error) => {
          throw errorOfCall(definition, method, input, error);
        });
      methods[name] = (input: unknown, options: RpcOptions = {}) => {
        if (method.responseStream) return open(input, options);
        const isRepeatable = (): boolean => isRead(method, input) && isConnected();
        return method.requestStream ? ask(input, options) : untilLeaderAnswers(() => ask(input, options), isRepeatable);
      };
    }
    const isControl = "getRepeatWindow" in methods;
    return (isControl ? repeatChanges(methods as Control, isConnected) : methods) as RpcClient<D>;
  };
  const withToken = (token?: string): Connection => ({
    client: (definition, viewer) => client(definition, viewer, token),
    withToken,
    close: () => session.destroy(),
    closed,
  });
  return withToken();
};
