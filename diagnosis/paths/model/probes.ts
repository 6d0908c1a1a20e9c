// The probes that a client sends on a path, and the addresses to which it sends them.
import { attemptAt, type Destination, type Evidence } from "#diagnosis/paths/model/evidence.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import type { WebSocketRequest } from "#proto/gen/ends.ts";
import { Series } from "#proto/gen/series.ts";

export const DNS_PORT = 53;
/** The agent answers DNS queries in each container. */
export const OWN_DNS = "127.0.0.11";
export const REQUEST_MS = 4_000;
/** Tests have no `--timeout`. */
export const TEST_REQUEST_MS = 10_000;
/** How long a server gets to close a new connection. */
const LISTEN_MS = 300;
/** The time of a handshake includes this pause for each packet that had to be repeated. */
const REPEAT_US = 1_000_000;

/** The kind of probe for each protocol. */
export const KINDS = { tcp: ProbeKind.PROBE_TCP, udp: ProbeKind.PROBE_UDP, icmp: ProbeKind.PROBE_PING } as const;
const CARRIERS = { tcp: "syn", udp: "udp", icmp: "icmp" } as const;

/** The target itself, unless its name has no address, and then each backend that the client can address. */
export const destinationsOf = (evidence: Evidence): Destination[] =>
  [{}, ...evidence.path.backends.map((task) => ({ task }))].flatMap((backend) => {
    const to = { ...backend, address: "", port: evidence.path.port };
    return (attemptAt(evidence, to).connect?.addresses ?? []).slice(0, 1).map((address) => ({ ...to, address }));
  });

/** How long to wait for the answer to a single packet. */
export const waitFor = (evidence: Evidence, to: Destination): number =>
  300 + Math.round(((attemptAt(evidence, to).connect?.rttUs ?? 0) % REPEAT_US) / 700);

export const connectionTo = (
  path: Path,
  { address, port = path.port }: { address: string; port?: number },
  timeoutMs = 0,
): Partial<Probe> => ({ ...path.client.sender, kind: KINDS[path.to.protocol], target: address, port, timeoutMs });

/** By default in the path's own protocol. */
export const seriesTo = (path: Path, to: Destination, series: Partial<Series>, timeoutMs: number): Partial<Probe> => ({
  ...connectionTo(path, to, timeoutMs),
  kind: ProbeKind.PROBE_SERIES,
  series: Series.fromPartial({ carrier: CARRIERS[path.to.protocol], ...series }),
});

export const socketsIn = ({ sender, port }: Server, timeoutMs = 1): Partial<Probe> => ({
  ...sender,
  kind: ProbeKind.PROBE_SOCKETS,
  port,
  timeoutMs,
});

export const requestMsOf = ({ requestMs = REQUEST_MS }: Path): number => requestMs;

/** How long the agent has waited for the answer. */
export const waitedMs = (path: Path, result?: ProbeResult): number => result?.timeoutMs ?? requestMsOf(path);

/** Browsers come through routes and from outside. Other clients send no origin. */
export const upgradeOf = ({ isWebSocket, viaProxy, forwards, client }: Path): WebSocketRequest | undefined =>
  isWebSocket ? { withOrigin: (viaProxy ?? forwards ?? client.outside) !== undefined } : undefined;

/** Without an address of its own, a server is reached as the target is named. */
const wayTo = (path: Path, server?: Server) =>
  server?.address ? { address: server.address, port: server.port } : { address: path.host };

/** Sends a request if the target speaks HTTP, and otherwise only listens. */
export const dialogueWith = (path: Path, server?: Server): Partial<Probe> => ({
  ...connectionTo(path, wayTo(path, server), path.page ? requestMsOf(path) : 0),
  httpPath: path.page ?? "",
  dialogue: {
    listenMs: LISTEN_MS,
    host: path.authority,
    tunnel: false,
    forwarded: path.forwards,
    httpsCaPem: path.forwards?.caPem,
    websocket: upgradeOf(path),
  },
});

export const handshakeWith = (path: Path, server: Server): Partial<Probe> => ({
  ...connectionTo(path, wayTo(path, server), requestMsOf(path)),
  kind: ProbeKind.PROBE_RESOLVE,
  httpPath: path.httpsPath ?? "",
  dialogue: { listenMs: 0, host: path.to.host, tunnel: false, tls: true, websocket: upgradeOf(path) },
});
