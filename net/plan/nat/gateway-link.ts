export type GatewayPrefix = {
  readonly prefix: string;
  /** Packets that leave the host get the host's address as their source. */
  readonly masquerade: boolean;
  /** Containers are reached from outside at their own addresses: published ports are opened, not translated. */
  readonly routed: boolean;
};

/**
 * A link in the host's namespace that leads to containers: a network's bridge, or the host's end of an overlay's
 * transit.
 */
export type GatewayLink = {
  readonly link: string;
  readonly prefixes: readonly GatewayPrefix[];
  readonly internal: boolean;
  readonly isTransit?: true;
  /** Only for the link to the ingress network: the host's present address there, in each family. */
  readonly ingressAddresses?: readonly string[];
  /** Ports of a bridge that are isolated by rules, and not by their flag (isolated-backends.ts). */
  readonly portsToIsolate?: readonly string[];
};
