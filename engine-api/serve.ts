// Serves Docker's Engine API: on the agent's Unix sockets, and over the network if the agent is told to.

import { lstatSync, readFileSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import type { Server as HttpServer } from "node:http";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { createServer as createTlsServer, type TlsOptions } from "node:tls";
import { fieldError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { type Component, type Supervisor, untilAborted } from "#base/supervisor.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { createEventLog } from "#engine-api/event-log.ts";
import type { Api } from "#engine-api/http/route.ts";
import { createEngineServer, type ServerOptions } from "#engine-api/http/server.ts";
import { retryingControl } from "#engine-api/retrying-control.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { type Listen, listenLocally } from "#proto/rpc/local-socket.ts";
import { withOwnCalls } from "#proto/rpc/own-calls.ts";
import type { FindOwnHandler } from "#proto/rpc/server.ts";

/** Programs that know nothing else look for Docker here. */
const DOCKER_SOCKET = "/var/run/docker.sock";

/**
 * Connections of clients that may not control the node: those of the read-only socket, and of the network before they have shown
 * a certificate. Each takes a file descriptor and memory of the agent, and may stay open without a request.
 */
export const MAX_CONNECTIONS = 1_000;
const HANDSHAKE_MS = 10_000;

const httpListen =
  (server: HttpServer, maxConnections = Number.POSITIVE_INFINITY): Listen =>
  (socket) =>
    new Promise((resolve, reject) => {
      // A client that has sent all its input still reads the output.
      const listener = createServer({ allowHalfOpen: true }, (connection) => server.emit("connection", connection));
      listener.maxConnections = maxConnections;
      listener.once("error", reject);
      listener.listen(socket, () => resolve(() => listener.close()));
    });

const isAnswering = (socket: string): Promise<boolean> =>
  new Promise((resolve) => {
    const connection = connect(socket, () => resolve(true));
    connection.once("error", () => resolve(false));
    connection.once("connect", () => connection.destroy());
  });

/**
 * Creates the link that makes tswarm answer in Docker's place, unless another program does. Docker replaces it when it is
 * started later. If the link can't be created, the agent runs without it. For example, Docker leaves a folder there if a
 * container mounts the path while Docker is not running.
 */
export const tryToLink = async (target: string, logger: Logger, path = DOCKER_SOCKET): Promise<void> => {
  try {
    const found = lstatSync(path, { throwIfNoEntry: false });
    if (found?.isSymbolicLink() && readlinkSync(path) === target) return;
    if (found && (await isAnswering(path))) return;
    rmSync(path, { force: true });
    symlinkSync(target, path);
  } catch (error) {
    logger.warn(`failed to create ${path}: clients need DOCKER_HOST=unix://${target}`, { error });
  }
};

export type NetworkAddress = {
  readonly host: string;
  readonly port: number;
  /** A folder with `cert.pem` and `key.pem` of this server, and `ca.pem`, which has signed the certificates of the clients. */
  readonly certificates: string;
};

/** Reads the files at each start of the component, so a new certificate only needs a restart. */
const tlsOptions = ({ certificates }: NetworkAddress): TlsOptions => {
  const pem = (name: string): string => {
    try {
      return decodeText(readFileSync(join(certificates, name)));
    } catch (cause) {
      const reason = `can't read ${join(certificates, name)}: ${(cause as Error).message}`;
      throw fieldError("invalid", "--docker-certs", reason, "Create it, or choose another directory", cause);
    }
  };
  return { ca: pem("ca.pem"), cert: pem("cert.pem"), key: pem("key.pem"), requestCert: true, rejectUnauthorized: true };
};

/** Returns a component for a supervisor that passes connections of clients with a valid certificate to `server`. */
export const networkListener =
  (server: HttpServer, address: NetworkAddress, logger: Logger, handshakeTimeout = HANDSHAKE_MS): Component =>
  async (signal) => {
    const options = { ...tlsOptions(address), allowHalfOpen: true, handshakeTimeout };
    const listener = createTlsServer(options, (connection) => server.emit("connection", connection));
    listener.maxConnections = MAX_CONNECTIONS;
    const failed = new Promise<never>((_, reject) => listener.once("error", reject));
    listener.on("tlsClientError", (error, connection) => {
      logger.warn("refused a client of the Engine API", { remoteAddress: connection.remoteAddress, error });
      // After a timeout, Node.js leaves it open.
      connection.destroy();
    });
    listener.listen({ host: address.host, port: address.port });
    try {
      await Promise.race([failed, untilAborted(signal)]);
    } finally {
      listener.close();
    }
  };

export type ServeOptions = Required<Pick<ServerOptions, "untilRead">> & {
  /** The calls that the agent answers without a manager. */
  readonly ownCalls: Readonly<Record<string, FindOwnHandler>>;
  /** Frequent calls that need no gRPC. To encode and decode containers takes longer than everything else. */
  readonly inProcess: Pick<Api["local"], "listContainers" | "watchContainers" | "info" | "inspectImage">;
  /** The socket of the agent's gRPC server. */
  readonly socket: string;
  readonly runDir: string;
  /** Also answer at Docker's usual path, unless Docker does. */
  readonly replacesDocker: boolean;
  /** Undefined: the API is not served over the network. */
  readonly dockerAddress: NetworkAddress | undefined;
};

/** Starts to serve the API: on `docker.sock` in `runDir`, and only for reading on `docker-ro.sock`. */
export const serveEngineApi = async (
  { inProcess, ownCalls, socket, runDir, replacesDocker, dockerAddress, untilRead }: ServeOptions,
  supervisor: Supervisor,
  logger: Logger,
): Promise<void> => {
  const channel = openChannel(`unix:${socket}`);
  const local = { ...createClient(NodeLocalDefinition, channel), ...inProcess };
  const control = retryingControl(withOwnCalls(ControlDefinition, createClient(ControlDefinition, channel), ownCalls));
  const api: Api = { control, local, events: createEventLog(local, logger) };
  const server = createEngineServer({ api, routes: ROUTES, isReadOnly: false, logger, untilRead });
  // Otherwise clients that may only read could push all other events out of the log.
  const readerApi: Api = { ...api, events: { ...api.events, add: () => {} } };
  const reader = createEngineServer({ api: readerApi, routes: ROUTES, isReadOnly: true, logger });
  const dockerSocket = join(runDir, "docker.sock");
  await listenLocally(httpListen(server), dockerSocket);
  await listenLocally(httpListen(reader, MAX_CONNECTIONS), join(runDir, "docker-ro.sock"));
  if (replacesDocker) await tryToLink(dockerSocket, logger);
  if (dockerAddress) supervisor.keep("Engine API", networkListener(server, dockerAddress, logger));
};
