// The port on which managers accept connections. TLS is terminated here, before gRPC, because there are four kinds of
// clients: managers, workers, users with a token, and others without a valid certificate, such as joining nodes and port
// scanners. Each kind has its own gRPC server with its own limits. All servers offer the same services.
import { constants, X509Certificate } from "node:crypto";
import { createServer as createTcpServer, type Socket, type Server as TcpServer } from "node:net";
import { createServer, type PeerCertificate, type TLSSocket } from "node:tls";
import { type ConnectionInjector, type Server, ServerCredentials } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { splitCertificates } from "#base/node/pki.ts";
import { realClock } from "#base/node/system.ts";
import { splitAddress } from "#base/text/split-address.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { createHandshakeQueue, type HandshakeQueue } from "#proto/rpc/handshake-queue.ts";
import type { Identity, IdentitySource } from "#proto/rpc/security.ts";
import { type Peer, peerOfCertificate } from "#proto/rpc/server.ts";
import { USER_SERVER_NAME, type UserConnections } from "#proto/rpc/user-connections.ts";

// The memory that a client can occupy is the product of message size, concurrent calls and connections: incomplete
// messages are buffered.

/**
 * Limits for clients without a valid certificate. A joining node only requests the CA certificate and its own
 * certificate.
 */
const ANONYMOUS_LIMITS = {
  "grpc.max_receive_message_length": 64 << 10,
  "grpc.max_concurrent_streams": 4,
  // Must be longer than a join waits for a leader.
  "grpc.max_connection_age_ms": 20_000,
  "grpc.max_connection_age_grace_ms": 1_000,
} as const;
const MAX_ANONYMOUS = 256;

/** Clients accept no larger messages. */
const MAX_RESPONSE = { "grpc.max_send_message_length": 64 << 20 } as const;

/**
 * An agent has one call for its session, and one for each client that reads logs or runs a command on its node. Its
 * largest message opens the session: it contains up to 1 MiB of task statuses and the node's description.
 */
const WORKER_LIMITS = {
  ...MAX_RESPONSE,
  "grpc.max_receive_message_length": 2 << 20,
  "grpc.max_concurrent_streams": 64,
} as const;

/** Nothing of a call is read before its token is checked. */
const USER_LIMITS = {
  ...MAX_RESPONSE,
  "grpc.max_concurrent_streams": 64,
  // The machine of a pipeline can vanish in the middle of a call.
  "grpc.keepalive_time_ms": 60_000,
  "grpc.keepalive_timeout_ms": 60_000,
  "grpc.max_connection_idle_ms": 1_800_000,
} as const;

/** A manager forwards the calls of all its clients to the leader over one connection. */
const MANAGER_LIMITS = {
  ...MAX_RESPONSE,
  "grpc.max_concurrent_streams": 4_096,
} as const;

/**
 * Maximum number of connections per node. An agent has one for its session, one for commands, and one while it requests
 * a certificate. A manager has two more, for raft and for forwarded calls. After each renewal of its certificate, its
 * former connections stay open for a while.
 */
const MAX_CONNECTIONS = { worker: 4, manager: 64 } as const;

const HANDSHAKE_MS = 10_000;
/** A connection may wait this long for its handshake to begin. An agent in a cluster of 5,000 nodes gives up after 25 s. */
const QUEUE_MS = 30_000;
/** Connections that the kernel keeps until they are accepted. This is the default of `net.core.somaxconn`, which limits it. */
const BACKLOG = 4_096;
/** Long enough to send a response that is ready, short for streams that the client is no longer allowed to read. */
const DRAIN_MS = 1_000;
const NO_BYTES = Buffer.alloc(0);

type Connection = { readonly peer: Peer; readonly injector: ConnectionInjector; isDraining: boolean };
/** The connections of one node, oldest first. */
type Connections = Map<TLSSocket, Connection>;

export type Servers = {
  readonly managers: Server;
  readonly workers: Server;
  readonly users: Server;
  /** For clients without a valid certificate of this cluster's CA. */
  readonly anonymous: Server;
};

/** Creates the gRPC servers for the four kinds of clients. The caller registers the same services on each. */
export const createServers = (): Servers => ({
  managers: createGrpcServer(MANAGER_LIMITS),
  workers: createGrpcServer(WORKER_LIMITS),
  users: createGrpcServer(USER_LIMITS),
  anonymous: createGrpcServer(ANONYMOUS_LIMITS),
});

export type SecureListener = {
  readonly port: number;
  /**
   * Closes the connections for which `shouldClose` returns true, or only those of `nodeId` among them. They accept no
   * new calls. Calls in progress have one second to complete.
   */
  drain(shouldClose: (peer: Peer) => boolean, nodeId?: string): void;
  /** Closes all connections of nodes immediately. */
  cut(): void;
  close(): void;
};

export type ListenOptions = {
  /**
   * The listener adds clients whose certificate has expired but is valid otherwise, by "host:port". They are connected
   * to the `anonymous` server.
   */
  readonly expired?: Map<string, Peer>;
  /** "host:port" or "[v6]:port". Port 0 selects a free port. */
  readonly address: string;
  readonly identity: IdentitySource;
  readonly servers: Servers;
  /**
   * Called for invalid certificates, such as those of another CA. These clients are connected to the `anonymous`
   * server.
   */
  readonly onInvalidCertificate?: (address: string, reason: string) => void;
  /** Without it, clients with a token are connected to the `anonymous` server. */
  readonly users?: UserConnections;
  readonly handshakes?: HandshakeQueue;
  /** Connections from such a client ("host:port") skip the queue of handshakes. */
  readonly isUrgent?: (client: string) => boolean;
  /** So many more connections may be open before their handshake has ended, because all nodes may connect at once. */
  readonly nodeCount?: () => number;
  readonly onNodeConnected?: () => void;
};

const remoteOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress}:${remotePort}`;

const secureContext = ({ caPem, certificatePem, keyPem }: Identity) => ({
  ca: caPem,
  cert: certificatePem,
  key: keyPem,
  // Disable session resumption: it would skip the verification of a certificate whose CA is no longer trusted.
  secureOptions: constants.SSL_OP_NO_TICKET,
});

/**
 * The peer that an expired certificate names, if one of our CAs signed it. TLS reports only one error, so "expired" may
 * hide a wrong signature. Therefore the signature is verified again here. The handshake has proved that the client has
 * the private key.
 */
const expiredPeer = (certificate: PeerCertificate, caPem: string): Peer | undefined => {
  const own = new X509Certificate(certificate.raw);
  const isSigned = splitCertificates(caPem).some((pem) => {
    const ca = new X509Certificate(pem);
    return own.checkIssued(ca) && own.verify(ca.publicKey);
  });
  const peer = peerOfCertificate(certificate);
  if (!isSigned || Date.parse(own.validTo) > Date.now() || peer?.certificate === undefined) return undefined;
  return { ...peer, certificate: { ...peer.certificate, isExpired: true } };
};

/**
 * grpc-js asks for the client's certificate in each call, and Node.js would decode all of its fields each time. This keeps
 * those that `peerOfCertificate` reads.
 */
const rememberNames = (socket: TLSSocket, { subject, issuer, serialNumber }: PeerCertificate): void => {
  const names = { raw: NO_BYTES, subject, issuer, serialNumber };
  Object.assign(socket, { getPeerCertificate: () => names });
};

/** Closes the oldest connection if there are more than `limit`. */
const closeOldest = (sockets: Map<string, { readonly socket: Socket }>, limit: number): void => {
  if (sockets.size <= limit) return;
  const [client, { socket }] = sockets.entries().next().value!;
  sockets.delete(client);
  socket.destroy();
};

/** A connection before the end of its handshake. */
type Arrival = { readonly socket: Socket; leaveQueue?: () => void };

/** Creates the TCP server. `arrivals` gets its connections by remote address, and `beginTls` is called in their turn. */
const createAcceptor = (
  { handshakes = createHandshakeQueue(realClock), isUrgent, nodeCount }: ListenOptions,
  arrivals: Map<string, Arrival>,
  beginTls: (socket: Socket) => void,
): TcpServer =>
  createTcpServer((socket) => {
    const client = remoteOf(socket);
    const arrival: Arrival = { socket };
    arrivals.set(client, arrival);
    closeOldest(arrivals, MAX_ANONYMOUS + (nodeCount?.() ?? 0));
    socket.once("close", () => {
      arrival.leaveQueue?.();
      if (arrivals.get(client) === arrival) arrivals.delete(client);
    });
    socket.on("error", () => {});
    socket.setTimeout(HANDSHAKE_MS, () => socket.destroy());
    const begin = (): void => {
      socket.setTimeout(0);
      if (!socket.destroyed) beginTls(socket);
    };
    // TLS starts when the client's first data is there. Node.js then allocates a read buffer of 16 KiB for the connection,
    // otherwise one of 64 KiB.
    socket.once("readable", () => {
      if (socket.readableLength === 0) return void socket.destroy();
      if (isUrgent?.(client)) return begin();
      socket.setTimeout(QUEUE_MS);
      arrival.leaveQueue = handshakes.add(socket.remoteAddress ?? "", begin);
    });
  });

/**
 * Starts to listen for connections and passes them to `servers`. Rejects with `conflict` if the address can't be used.
 */
export const listenSecurely = async (options: ListenOptions): Promise<SecureListener> => {
  const { address, identity, servers, expired, users, onInvalidCertificate } = options;
  const insecure = ServerCredentials.createInsecure();
  const serverFor = { manager: servers.managers, worker: servers.workers };
  const anonymousInjector = servers.anonymous.createConnectionInjector(insecure);
  const userInjector = servers.users.createConnectionInjector(insecure);
  /** By node id. */
  const members = new Map<string, Connections>();
  // Connections by remote address, oldest first: before the end of their handshake, and after it without a valid certificate.
  const arrivals = new Map<string, Arrival>();
  const anonymous = new Map<string, { readonly socket: TLSSocket }>();

  /**
   * Adds the connection of a node. Each has its own injector, because grpc-js can only close all connections of an
   * injector.
   */
  const keep = (socket: TLSSocket, peer: Peer): void => {
    const injector = serverFor[peer.role].createConnectionInjector(insecure);
    const ofNode = members.get(peer.nodeId) ?? new Map();
    members.set(peer.nodeId, ofNode.set(socket, { peer, injector, isDraining: false }));
    socket.once("close", () => {
      injector.destroy();
      ofNode.delete(socket);
      if (ofNode.size === 0 && members.get(peer.nodeId) === ofNode) members.delete(peer.nodeId);
    });
    // Close one that was never used: grpc-js finishes a handshake even if its caller has given up. Otherwise close the oldest
    // one: most likely the node lost it, but this manager has not noticed.
    if (ofNode.size > MAX_CONNECTIONS[peer.role]) {
      const others = [...ofNode.keys()].slice(0, -1);
      const surplus = others.find((other) => other.bytesRead === 0) ?? others[0]!;
      ofNode.delete(surplus);
      surplus.destroy();
    }
    options.onNodeConnected?.();
    injector.injectConnection(socket);
  };

  const tls = createServer({
    ...secureContext(identity.current()),
    // With `ALPNProtocols`, Node.js would keep a copy of the list for each connection. These 3 bytes are in a buffer of 64 KiB
    // that they share with short-lived data, so they would occupy 10 KiB of memory.
    ALPNCallback: ({ protocols }) => (protocols.includes("h2") ? "h2" : undefined),
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: HANDSHAKE_MS,
  });
  const stopFollowing = identity.onReplaced((next) => tls.setSecureContext(secureContext(next)));

  const tcp = createAcceptor(options, arrivals, (socket) => void tls.emit("connection", socket));
  tls.on("tlsClientError", (_error, socket) => socket.destroy());
  tls.on("secureConnection", (socket) => {
    // gRPC reports the error on the streams of the connection.
    socket.on("error", () => {});
    const client = remoteOf(socket);
    arrivals.get(client)?.leaveQueue?.();
    arrivals.delete(client);
    const certificate = socket.getPeerCertificate();
    const peer = socket.authorized ? peerOfCertificate(certificate) : undefined;
    if (peer === undefined && users !== undefined && socket.servername === USER_SERVER_NAME) {
      users.add(client, socket);
      return userInjector.injectConnection(socket);
    }
    if (peer === undefined) {
      const known = certificate?.raw && expiredPeer(certificate, identity.current().caPem);
      if (known) {
        expired?.set(client, known);
        socket.once("close", () => expired?.delete(client));
      } else if (certificate?.raw) onInvalidCertificate?.(client, String(socket.authorizationError));
      anonymous.set(client, { socket });
      socket.once("close", () => anonymous.delete(client));
      // A joining node needs its connection for less than a second.
      closeOldest(anonymous, MAX_ANONYMOUS);
      anonymousInjector.injectConnection(socket);
      return;
    }
    rememberNames(socket, certificate);
    keep(socket, peer);
  });

  const { host, port } = splitAddress(address);
  await new Promise<void>((resolve, reject) => {
    tcp.once("error", (cause: NodeJS.ErrnoException) => {
      const fail = (reason: string, remedy: string): void =>
        reject(new TswarmError("conflict", `can't listen on ${address}: ${reason}. ${remedy}.`, { cause }));
      if (cause.code === "EADDRNOTAVAIL")
        fail(
          "this host does not have the address",
          "If its address has changed, start its agent once with --advertise-addr",
        );
      else fail(cause.message, "Choose another address with --listen-addr");
    });
    tcp.listen({ host, port, backlog: BACKLOG }, resolve);
  });
  const connections = (nodeId?: string): Connections[] => {
    if (nodeId === undefined) return [...members.values()];
    const ofNode = members.get(nodeId);
    return ofNode ? [ofNode] : [];
  };
  const cut = (): void => {
    for (const ofNode of connections()) for (const socket of ofNode.keys()) socket.destroy();
  };
  return {
    port: (tcp.address() as { port: number }).port,
    cut,
    drain(shouldClose, nodeId) {
      for (const ofNode of connections(nodeId))
        for (const [socket, connection] of ofNode) {
          if (connection.isDraining || !shouldClose(connection.peer)) continue;
          connection.isDraining = true;
          // Closes the connection when its calls have ended, and makes the client use another connection for new calls.
          connection.injector.destroy();
          setTimeout(() => socket.destroy(), DRAIN_MS).unref();
        }
    },
    close() {
      stopFollowing();
      tcp.close();
      cut();
      users?.close();
      for (const { socket } of [...arrivals.values(), ...anonymous.values()]) socket.destroy();
    },
  };
};
