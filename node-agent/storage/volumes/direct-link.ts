// The connection between the two nodes of a move, for one pass. It uses TLS with a key that only they and the leader know.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import type { AddressInfo, Server, Socket } from "node:net";
import type { Writable } from "node:stream";
import { connect, createServer, type TLSSocket } from "node:tls";
import { MOVE_PORTS } from "#net/model/move-ports.ts";
import type { Link } from "#node-agent/storage/volumes/rsync.ts";
import type { MoveOffer } from "#proto/gen/dispatcher.ts";

/** With this suite alone, a certificate can't stand in for the key. */
const WITH_KEY = { ciphers: "PSK-AES128-GCM-SHA256", maxVersion: "TLSv1.2" } as const;
/** A firewall may drop the packets. */
const CONNECT_MS = 3_000;
/** Strangers can open connections, but not keep them. */
const MOST_CONNECTIONS = 16;
/** The largest record of TLS. */
const RECORD_BYTES = 16 << 10;
/** rsync sends something every 30 s. Its own timeout also counts what it sends itself, so that never expires. */
const SILENCE_MS = 90_000;
const BUFFER_BYTES = 512 << 10;

/** @param signal closes the connection */
const linkOf = (socket: TLSSocket, signal: AbortSignal): Link => {
  // rsync notices the end of its input, and says so.
  socket.setNoDelay().on("error", () => {});
  signal.addEventListener("abort", () => socket.destroy(), { once: true });
  const send = async (data: Buffer): Promise<void> => {
    if (socket.writable) await new Promise((resolve) => socket.write(data, resolve));
  };
  const pipeTo = (output: Writable): void => void socket.on("close", () => output.end()).pipe(output);
  return { pipeTo, send, end: () => void socket.end(), signal };
};

export type Listener = Disposable & {
  readonly offer: Pick<MoveOffer, "port" | "key">;
  /** Waits for the other node. */
  accept(): Promise<Link>;
};

/** A tunnel admits only these ports. If all are taken, any other serves, and the leader may have to relay. */
const listenOnMovePort = async (server: Server): Promise<void> => {
  for (let port = MOVE_PORTS.first; port <= MOVE_PORTS.last; port++) {
    try {
      return void (await once(server.listen(port), "listening"));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    }
  }
  await once(server.listen(0), "listening");
};

export const listenForNode = async (signal: AbortSignal): Promise<Listener> => {
  const key = randomBytes(32);
  const server = createServer({ ...WITH_KEY, pskCallback: () => key, handshakeTimeout: CONNECT_MS });
  server.maxConnections = MOST_CONNECTIONS;
  server.on("tlsClientError", (_, socket: Socket) => socket.destroy());
  await listenOnMovePort(server);
  const accepted = once(server, "secureConnection", { signal }).then(([socket]) => {
    server.close();
    return linkOf(socket, signal);
  });
  // The other node may use the leader instead.
  accepted.catch(() => {});
  const { port } = server.address() as AddressInfo;
  return { offer: { port, key }, accept: () => accepted, [Symbol.dispose]: () => void server.close() };
};

/**
 * Collects the small records of TLS in one buffer, and writes them together. The buffer is used again unless a write still waits.
 * One write and one new buffer for each record would take most of the agent's time.
 */
const createCollector = () => {
  let buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  let [written, filled] = [0, 0];
  let output: Writable | undefined;
  let silence: NodeJS.Timeout | undefined;
  const flush = (): void => {
    if (output === undefined || written === filled) return;
    output.write(buffer.subarray(written, filled));
    written = filled;
  };
  /** Returns false to pause the socket. */
  const callback = (length: number): boolean => {
    if (written === filled) setImmediate(flush);
    filled += length;
    silence?.refresh();
    if (output !== undefined && BUFFER_BYTES - filled < RECORD_BYTES) {
      flush();
      if (output.writableLength > 0) buffer = Buffer.allocUnsafe(BUFFER_BYTES);
      [written, filled] = [0, 0];
    }
    return output !== undefined && !output.writableNeedDrain;
  };
  const pipe = (socket: Socket, rsync: Writable): void => {
    output = rsync.on("drain", () => socket.resume());
    silence = setTimeout(() => (rsync.writableNeedDrain ? silence!.refresh() : socket.destroy()), SILENCE_MS);
    const end = (): void => {
      clearTimeout(silence);
      flush();
      rsync.end();
    };
    flush();
    if (socket.closed) end();
    else socket.on("close", end).resume();
  };
  return { onread: { buffer: () => buffer.subarray(filled), callback }, pipe };
};

/** Undefined if the other node can't be reached. */
export const connectToNode = async ({ host, port, key }: MoveOffer, signal: AbortSignal): Promise<Link | undefined> => {
  const pskCallback = () => ({ psk: key, identity: "move" });
  const { onread, pipe } = createCollector();
  // The types of Node.js lack `onread`.
  const socket = connect({ ...WITH_KEY, host, port, pskCallback, checkServerIdentity: () => undefined, ...{ onread } });
  try {
    await once(socket, "secureConnect", { signal: AbortSignal.any([signal, AbortSignal.timeout(CONNECT_MS)]) });
    return { ...linkOf(socket, signal), pipeTo: (rsync) => pipe(socket, rsync) };
  } catch {
    socket.destroy();
    return undefined;
  }
};
