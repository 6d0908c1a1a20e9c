// The services on a network whose names containers can resolve. Built from the node's view. And where containers ask for them.

export type DnsService = {
  /**
   * Full name, such as "shop_web". With `stack` "shop" the service is also found as "web". A standalone container is a
   * service with one backend.
   */
  readonly name: string;
  readonly stack: string;
  /** It is a single container that has these names for itself. Names of services have precedence over them. */
  readonly isContainer?: boolean;
  /** Only containers of its own stack find it by its name without the stack. */
  readonly hasPrivateName?: boolean;
  readonly aliases: readonly string[];
  readonly mode: "vip" | "dnsrr";
  /** "" for none. Ignored in mode dnsrr. */
  readonly vip4: string;
  readonly vip6: string;
  readonly backends: readonly DnsBackend[];
  /** Its other tasks, which start or are unhealthy. They have only their own names and `peers.S`. */
  readonly unready?: readonly DnsBackend[];
  /** None of the backends is healthy yet. */
  readonly isStarting?: boolean;
  /** Ports with SRV records `_<name>._<protocol>.<service>`. */
  readonly ports: readonly DnsPort[];
};

export type DnsPort = {
  readonly name: string;
  readonly protocol: "tcp" | "udp" | "sctp";
  /** The port that the container listens on. */
  readonly port: number;
};

export type DnsBackend = {
  /** Number of the replica; "" for global services and standalone containers. */
  readonly slot: string;
  /** Name of the container; "" when it has none besides `<service>.<slot>`. */
  readonly name: string;
  readonly ipv4: string;
  readonly ipv6: string;
  readonly taskId: string;
  /** The id that `docker ps` shows. */
  readonly containerId?: string;
};

/** Where containers send their queries. */
export const DNS_ADDRESS = "127.0.0.11";
export const DNS_PORT = 53;
/**
 * The port of the agent's sockets in a container with the DNS filter (net/kernel/dns-program.ts). The container can't bind it on all
 * addresses. No server can rely on it anyway, because the kernel gives ports of this range to outgoing connections.
 */
export const DNS_SOCKET_PORT = 47_253;
