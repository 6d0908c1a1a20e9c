// Parses the TCP sockets of a network namespace in /proc/<pid>/net/tcp and tcp6
// (Documentation/networking/proc_net_tcp.rst). The numbers of states are those of net/tcp_states.h.

const LISTEN = 0x0a;
/** The tables of UDP have the same format. The socket of a server has this state there. */
export const UNCONNECTED = 0x07;
/**
 * The states of a connection that a client still uses: ESTABLISHED, SYN_RECV, FIN_WAIT1, CLOSE_WAIT, LAST_ACK and
 * CLOSING. Some of them are closing, but may have unsent data, which would be lost with the namespace. FIN_WAIT2 and
 * TIME_WAIT have nothing left to send. In SYN_SENT, the container itself is the client.
 */
const IN_USE = new Set([0x01, 0x03, 0x04, 0x08, 0x09, 0x0b]);

type Socket = { readonly local: string; readonly port: number; readonly remote: string; readonly state: number };

const socketsOf = (table: string): Socket[] =>
  table
    .split("\n")
    .slice(1)
    .filter((line) => line !== "")
    .map((line) => {
      const [, local = "", remote = "", state = ""] = line.trim().split(/\s+/);
      const [address = "", port = ""] = local.split(":");
      return {
        local: address,
        port: Number.parseInt(port, 16),
        remote: remote.split(":")[0] ?? "",
        state: Number.parseInt(state, 16),
      };
    });

/**
 * Addresses are hexadecimal 32-bit words in host byte order: 127.0.0.1 is "0100007F", also as an IPv4-mapped address.
 */
const isLoopback = (address: string): boolean =>
  /^(0000000000000000FFFF0000)?[0-9A-F]{6}7F$/.test(address) || address === "00000000000000000000000001000000";

/** The ports on which others can connect, so not those that only listen on a loopback address. */
export const listeningPorts = (tables: readonly string[], listening = LISTEN): Set<number> =>
  new Set(
    tables
      .flatMap(socketsOf)
      .filter(({ state, local }) => state === listening && !isLoopback(local))
      .map(({ port }) => port),
  );

/** The number of connections that clients outside of the namespace have to listening ports, on all addresses or on these, in the form of the tables. */
export const inboundConnections = (tables: readonly string[], locals?: readonly string[]): number => {
  const listening = listeningPorts(tables);
  const isInbound = ({ state, port, local, remote }: Socket): boolean =>
    IN_USE.has(state) && listening.has(port) && !isLoopback(remote) && (locals?.includes(local) ?? true);
  return tables.flatMap(socketsOf).filter(isInbound).length;
};

/**
 * The number of TCP sockets in use, from /proc/<pid>/net/sockstat and sockstat6. Does not include unfinished
 * handshakes. Reading these files is a hundred times cheaper than reading the tables, for which the kernel searches the
 * whole host's sockets.
 */
export const socketsInUse = (sockstats: readonly string[]): number =>
  sockstats.reduce((sum, text) => sum + Number(/^TCP6?: inuse (\d+)/m.exec(text)?.[1] ?? 0), 0);
