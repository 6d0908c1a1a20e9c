// The HTTP server of Docker's Engine API. Sockets are passed to it with `emit("connection")`, so one server serves several
// addresses.

import { createServer, type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { VERSION } from "#base/version.ts";
import { discardBody, parseBody, readBody } from "#engine-api/http/body.ts";
import { STATUS_OF_ERROR } from "#engine-api/http/errors.ts";
import { ensureCluster, forgetCluster } from "#engine-api/http/own-cluster.ts";
import { polledAnswers } from "#engine-api/http/polled-answers.ts";
import { EngineRequest } from "#engine-api/http/request.ts";
import type {
  Answer,
  Api,
  HijackAnswer,
  JsonAnswer,
  Route,
  StreamAnswer,
  WebSocketAnswer,
} from "#engine-api/http/route.ts";
import { createRouter } from "#engine-api/http/router.ts";
import { NEWEST_VERSION, splitVersion, versionText } from "#engine-api/http/versions.ts";
import { checkOrigin, serveWebSocket } from "#engine-api/http/websocket.ts";
import { inDockerWords } from "#engine-api/translate/docker-words.ts";

export type ServerOptions = {
  readonly api: Api;
  readonly routes: readonly Route[];
  /** Refuse all requests that change something. */
  readonly isReadOnly: boolean;
  readonly logger: Logger;
  /**
   * Resolves when the client has read what was written. docker-py and other clients lose the output of a program that they read
   * together with the headers.
   */
  readonly untilRead?: (socket: Socket) => Promise<void>;
};

const COMMON_HEADERS = {
  "Api-Version": versionText(NEWEST_VERSION),
  "Docker-Experimental": "false",
  Ostype: "linux",
  Server: `tswarm/${VERSION} (linux)`,
};

const isReading = ({ method, isPrivileged = false }: Route, query: URLSearchParams): boolean =>
  (method === "GET" || method === "HEAD") && !(typeof isPrivileged === "function" ? isPrivileged(query) : isPrivileged);

const sendJson = (response: ServerResponse, answer: JsonAnswer): void => {
  const { status, headers, body, json = JSON.stringify(body) } = answer;
  if (json === undefined) {
    response.writeHead(status ?? 204, headers).end();
    return;
  }
  const bytes = Buffer.from(`${json}\n`);
  const type = { "Content-Type": "application/json", "Content-Length": bytes.length };
  response.writeHead(status ?? 200, { ...type, ...headers }).end(bytes);
};

const sendStream = async (response: ServerResponse, { status, headers, stream }: StreamAnswer): Promise<void> => {
  response.writeHead(status ?? 200, headers);
  // Clients wait for the headers before they do something that lets the stream begin, such as starting a container.
  response.flushHeaders();
  await pipeline(stream, response);
};

/**
 * The output of a client that did not ask for an upgrade ends with the connection. Its input is the body of the request.
 */
const hijackResponse = async (request: IncomingMessage, response: ServerResponse, answer: HijackAnswer) => {
  response.useChunkedEncodingByDefault = false;
  response.shouldKeepAlive = false;
  response.writeHead(200, { "Content-Type": answer.contentType });
  response.flushHeaders();
  // @ts-expect-error Node.js documents a pair of its own streams, but its types allow only web streams.
  const connection = Duplex.from({ readable: request, writable: response });
  // The client may disconnect while the route neither reads nor writes. Without a listener, this would end the process.
  connection.on("error", () => {});
  await answer.serve(connection);
  response.end();
};

/** How long a client may take to close its half of a hijacked connection. */
const LINGER_MS = 2_000;

/** Serves a request for an upgrade: after the headers, the connection belongs to the route. */
const hijackSocket = async (
  request: IncomingMessage,
  socket: Duplex,
  answer: HijackAnswer,
  untilRead: ServerOptions["untilRead"],
): Promise<void> => {
  const headers = {
    ...COMMON_HEADERS,
    "Content-Type": answer.contentType,
    Connection: "Upgrade",
    Upgrade: request.headers.upgrade ?? "tcp",
  };
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(`HTTP/1.1 101 UPGRADED\r\n${lines.join("")}\r\n`);
  socket.cork();
  const uncorked = Promise.resolve(untilRead?.(request.socket)).then(() => socket.uncork());
  try {
    await Promise.all([answer.serve(socket), uncorked]);
  } catch (error) {
    // It is too late for an answer with the error.
    socket.destroy();
    throw error;
  }
  socket.end();
  // Closing a connection with unread input resets it, and the client would report an error. So read and drop the input until
  // the client closes its half. One that only writes must notice that nobody is interested.
  discardBody(socket);
  const closing = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once("close", () => clearTimeout(closing));
};

const READER_HEADER_BYTES = 16 << 10;
const LIMITS = {
  // Requests may take as long as a container runs.
  requestTimeout: 0,
  // dockerode repeats the settings of a new container in the query, with all its variables. Go's servers accept as much.
  maxHeaderSize: 1 << 20,
  // Docker's Go client closes idle connections after 30 s, and older versions never do. If the server is first, it may cut
  // off a request.
  keepAliveTimeout: 10 * 60_000,
};

/** Creates the server without listening. */
export const createEngineServer = ({ api, routes, isReadOnly, logger, untilRead }: ServerOptions): Server => {
  const findRoute = createRouter(routes);
  const polled = polledAnswers(api);

  const answerOf = async (request: IncomingMessage, signal: AbortSignal): Promise<Answer> => {
    const [fullPath = "/", search] = (request.url ?? "/").split("?", 2);
    const query = new URLSearchParams(search);
    const { version, path } = splitVersion(fullPath);
    // Browsers ask this before other requests.
    if (request.method === "OPTIONS") return { status: 200 };
    checkOrigin(request);
    const match = findRoute(request.method ?? "", path);
    if (match === undefined) throw new TswarmError("not_found", "page not found");
    if (isReadOnly && !isReading(match.route, query))
      throw new TswarmError("forbidden", `${request.method} ${path} is refused: this socket is read-only`);
    const body = async () => parseBody(await readBody(request), request.headers["content-type"]);
    const call = { params: match.params, query, version, request, signal, body };
    const handle = () => match.route.handle(call, api);
    if (!match.route.isWithoutCluster && !isReadOnly) await ensureCluster(api);
    if (match.route.isPolled) return polled.get(request.url!, handle, match.route.keptMs);
    try {
      return await handle();
    } finally {
      if (!isReading(match.route, query)) polled.forget();
    }
  };

  /** Answers one request. `send` sends the answer. */
  const serve = async (
    request: IncomingMessage,
    response: ServerResponse,
    hijack: (answer: HijackAnswer | WebSocketAnswer) => Promise<void>,
  ): Promise<void> => {
    const gone = new AbortController();
    response.once("close", () => gone.abort());
    for (const [name, value] of Object.entries(COMMON_HEADERS)) response.setHeader(name, value);
    try {
      const answer = await answerOf(request, gone.signal);
      if ("serve" in answer || "serveMessages" in answer) await hijack(answer);
      else if ("stream" in answer) await sendStream(response, answer);
      else sendJson(response, answer);
    } catch (thrown) {
      const error = inDockerWords(TswarmError.from(thrown), /^(?:\/v[\d.]+)?\/services\//.test(request.url!));
      // The node may have left its cluster.
      if (error.code === "unavailable") forgetCluster(api);
      // Without the query, which may contain passwords, such as the arguments of a build.
      const [path] = request.url!.split("?", 1);
      if (error.code === "internal" && !gone.signal.aborted)
        logger.error("request to the Engine API failed", { method: request.method, path, error });
      if (response.headersSent || gone.signal.aborted) request.socket.destroy();
      else sendJson(response, { status: STATUS_OF_ERROR[error.code], body: { message: error.message } });
    }
  };

  // Only requests that change something are long. Those who may only read should not be able to fill the memory.
  const limits = isReadOnly ? { ...LIMITS, maxHeaderSize: READER_HEADER_BYTES } : LIMITS;
  const server = createServer({ ...limits, IncomingMessage: EngineRequest }, (request, response) => {
    response.once("close", () => discardBody(request));
    void serve(request, response, async (answer) => {
      if ("serve" in answer) return hijackResponse(request, response, answer);
      throw new TswarmError("invalid", "this request needs a WebSocket. Send the headers Connection and Upgrade.");
    });
  });
  // `socket` has what follows the body. If the body is still arriving, it is a wrapper of `request.socket`.
  server.on("upgrade", (request, socket, head) => {
    socket.on("error", () => {});
    // For errors and other answers that don't use the upgrade.
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      response.assignSocket(request.socket);
    } catch {
      // An earlier request on this connection has no answer yet.
      socket.destroy();
      return;
    }
    response.once("finish", () => {
      discardBody(request);
      discardBody(socket.end());
    });
    // Those who may only read send nothing more. With input on each connection, they could fill the memory.
    if (isReadOnly) socket.resume();
    else socket.unshift(head);
    void serve(request, response, async (answer) => {
      if ("serveMessages" in answer) return serveWebSocket(request, socket, answer);
      response.detachSocket(request.socket);
      await hijackSocket(request, socket, answer, untilRead);
    });
  });
  return server;
};
