// Whether a server has a socket for the connection.

import { withPort } from "#base/text/host-port.ts";
import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { paused, withOomKill } from "#diagnosis/paths/causes/server/processes.ts";
import { stuckQueue } from "#diagnosis/paths/causes/server/queues.ts";
import { isBlocked, withWait } from "#diagnosis/paths/causes/server/waits.ts";
import { addressesOfTask, addressesOn } from "#diagnosis/paths/model/cluster-view.ts";
import { type Evidence, seenAt } from "#diagnosis/paths/model/evidence.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { OWN_DNS } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { isPort } from "#diagnosis/paths/model/published-ports.ts";
import { named } from "#diagnosis/paths/model/words.ts";
import { familyOf, isLoopback } from "#net/model/cidr.ts";
import type { ProbedSocket, ProbeResult } from "#proto/gen/control.ts";
import { ServerSocket } from "#proto/gen/ends.ts";

const declareCause = causesIn("The server's sockets and processes");

export const listeners = ({ sockets }: ProbeResult, { to }: Path, port?: number): ProbedSocket[] =>
  sockets.filter(
    (each) =>
      !each.remote && each.address !== OWN_DNS && isPort(each, to.protocol) && each.port === (port ?? each.port),
  );

/** A server, and those of its sockets on the port that matter for the cause. */
type Listener = Server & {
  readonly path: Path;
  readonly result: ProbeResult;
  readonly sockets: readonly ServerSocket[];
  /** "listens on port 80/tcp" */
  readonly listens: string;
};

const wrongProtocol = declareCause({
  code: "wrong_protocol",
  meaning: "The server has a socket on the port only for the other protocol, UDP or TCP.",
  find({ path, result, port, where, listens, problem }: Listener) {
    const isUdp = path.to.protocol === "udp";
    if (!result.server?.sockets.some(({ udp, peer }) => udp !== isUdp && peer === "")) return undefined;
    const reason = `no program ${where} ${listens}, only on ${port}/${isUdp ? "tcp" : "udp"}`;
    return problem(port, reason, "Correct the protocol, or the settings of the program");
  },
});

export const notListening = declareCause({
  code: "not_listening",
  meaning: "The server has no socket on the port. The answer says what runs or listens instead.",
  log: "end",
  explainedBy: [wrongProtocol],
  find(server: Listener) {
    const { path, result, port, seeLog } = server;
    const saying = (more = "", remedy = seeLog): Problem =>
      server.problem(port, `no program ${server.where} ${server.listens}${more}`, remedy);
    const all = listeners(result, path);
    const others = new Set(all.flatMap((socket) => (isLoopback(socket.address) ? [] : String(socket.port))));
    if (others.size > 0)
      return saying(`, only on ${named([...others])}`, "Correct the port, or the settings of the program");
    if (server.task === undefined) return saying();
    if (isBlocked(result.server)) return withWait(server, result.server, saying());
    if (result.server?.limits?.oomKills) return withOomKill(server, saying());
    const { programs = [], unixSockets = [] } = result.server?.activity ?? {};
    const local = [
      ...all.map((socket) => withPort(socket.address, socket.port)),
      ...unixSockets.map((file) => `the Unix socket ${file}`),
    ];
    if (local.length > 0)
      return saying(`, only at ${named(local)}`, `${seeLog}, and let the server listen on 0.0.0.0:${port}`);
    return programs.length === 0
      ? saying()
      : saying(`. The container runs only ${named(programs)}`, `${seeLog}, and check its command`);
  },
});

const wrongFamily = declareCause({
  code: "wrong_family",
  meaning: "The server's socket is only for the other IP version.",
  find({ sockets, address = "", port, where, listens, problem }: Listener) {
    if (!sockets.some((socket) => socket.address === "0.0.0.0" || socket.address === "::")) return undefined;
    const isV6 = familyOf(address) === 6;
    const reason = `the program ${where} ${listens} only for ${isV6 ? "IPv4 (0.0.0.0)" : "IPv6 (:: with IPV6_V6ONLY)"}, but is reached by IPv${familyOf(address)} at ${address}`;
    return problem(
      port,
      reason,
      `Let it listen on ${isV6 ? ":: too" : "0.0.0.0 too, or turn off its IPv6-only option and net.ipv6.bindv6only"}`,
    );
  },
});

const wrongAddress = declareCause({
  code: "wrong_address",
  meaning: "The server's socket is bound to another address, such as 127.0.0.1.",
  explainedBy: [wrongFamily],
  find({ sockets, address = "", task, port, where, listens, problem }: Listener) {
    const addresses = [...new Set(sockets.map((socket) => socket.address))];
    const isLocal = addresses.every(isLoopback) && !isLoopback(address);
    const why = isLocal ? "where others can't reach it" : `not at ${address || "the address that the port leads to"}`;
    const reason = `the program ${where} ${listens} only at ${named(addresses)}, ${why}`;
    const any = familyOf(address) === 6 ? "::" : "0.0.0.0";
    // The host name of a container leads to only some of its addresses.
    const mayBeHostname = task !== undefined && addressesOfTask(task).some((own) => addresses.includes(own));
    const variable = mayBeHostname
      ? `. If it binds its host name, as Next.js does, set the variable HOSTNAME=${any}`
      : "";
    return addresses.length > 0 && problem(port, reason, `Let it listen on ${any}${variable}`);
  },
});

const wrongDevice = declareCause({
  code: "wrong_device",
  meaning: "The server's socket is bound to another interface.",
  find({ result, sockets, address, port, where, listens, problem }: Listener) {
    const used = result.server?.devices.find((each) => each.address === address)?.name;
    if (used === undefined || sockets.some(({ device }) => device === "" || device === used)) return undefined;
    const reason = `the program ${where} ${listens} only on the interface ${named(sockets.map(({ device }) => device))} (SO_BINDTODEVICE), but ${address} is on ${used}`;
    return problem(port, reason, "Let it listen on all interfaces");
  },
});

const socketConnected = declareCause({
  code: "socket_connected",
  meaning: "The server's UDP socket is connected to one client, and receives from no other.",
  find({ sockets, port, where, listens, problem }: Listener) {
    const reason = `the program ${where} ${listens} with a socket that is connected to one client at ${sockets[0]!.peer}, and receives from no other`;
    return sockets.every(({ peer }) => peer !== "") && problem(port, reason, "Let it keep an unconnected socket");
  },
});

/** Without an address: whether it receives at any address that others can reach. */
const receivesAt = (socket: ServerSocket, address: string | undefined): boolean => {
  if (address === undefined) return !isLoopback(socket.address);
  if (socket.address === "0.0.0.0") return familyOf(address) === 4;
  return socket.address === "::" ? familyOf(address) === 6 || !socket.v6Only : socket.address === address;
};

/** Undefined if the server's node did not answer. Containers continue without their agent. */
export const socketsOf = (evidence: Evidence, server: Server): ProbeResult | undefined => {
  const { report, sockets } = seenAt(evidence, server);
  return [report, sockets].find((result) => result?.outcome === "answered");
};

/** The address to which a published port leads the client's family: that on the ingress network, or else the first one. */
export const addressBehindPort = ({ cluster, host }: Path, { task }: Server): string | undefined => {
  const ingress = cluster.networks.filter(({ spec }) => spec?.ingress);
  const addresses = task ? [...addressesOn(task, ingress), ...addressesOfTask(task)] : [];
  return addresses.find((address) => address.includes(":") === host.includes(":"));
};

export const listenerProblem = (evidence: Evidence, server: Server): Problem | undefined => {
  const [{ path, connect }, result] = [evidence, socketsOf(evidence, server)];
  if (server.task?.status?.paused || result === undefined) return paused(server);
  const { greeting } = seenAt(evidence, server);
  const isRefused = [greeting, server.address === undefined ? connect : undefined].some(
    (each) => each?.outcome === "refused",
  );
  const address = server.address ?? (isRefused ? addressBehindPort(path, server) : undefined);
  // An agent that could not examine the server's processes tells only the addresses of sockets.
  const sockets =
    result.server?.sockets.filter(({ udp }) => udp === (path.to.protocol === "udp")) ??
    listeners(result, path, server.port).map((socket) => ServerSocket.fromPartial({ address: socket.address || "::" }));
  const listener = {
    ...server,
    path,
    result,
    address,
    sockets,
    listens: `listens on port ${server.port}/${path.to.protocol}`,
  };
  const fitting = { ...listener, sockets: sockets.filter((socket) => receivesAt(socket, address)) };
  if (fitting.sockets.length === 0) {
    // A rule may redirect the port, and some servers listen again after each connection. Hosts also forward ports.
    if (greeting?.outcome === "answered" || (server.task === undefined && !isRefused)) return undefined;
    return wrongAddress(listener) ?? notListening(listener);
  }
  const refusal = isRefused ? (wrongDevice(fitting) ?? socketConnected(fitting)) : undefined;
  return refusal ?? (result.server && stuckQueue(server, result.server, fitting.sockets));
};
