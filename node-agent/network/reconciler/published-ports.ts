// The published ports of this host. The agent binds each port before packets to it are translated to a backend. So
// tswarm takes no connections from other programs on the host, and no other program can bind the port later.
//
// A port on an address that the host lacks can't be bound, which is no error. Its rules are in place, and match as soon as the
// address arrives. The port is bound right after that.
import { TswarmError } from "#base/errors.ts";
import { errnoOf } from "#base/linux/errno.ts";
import { type Listener, releasePort, takePort } from "#net/kernel/listeners.ts";
import type { PublishedPort } from "#net/model/host-networks.ts";
import type { HostPort } from "#node-agent/network/desired/desired-networks.ts";
import { hasAddress } from "#specs/network/ports.ts";

export type PortProblem = Pick<PublishedPort, "protocol" | "port"> & { readonly text: string };

export type PublishedPorts = {
  /** Binds new ports and releases those that are no longer wanted. Returns the ports that need rules. */
  claim(wanted: readonly PublishedPort[]): readonly PublishedPort[];
  /** Returns why a port of the last `claim` is not available, also for lack of its address. Undefined if it is. */
  errorFor(port: HostPort): TswarmError | undefined;
  /** The number of ports that are available, and of those that are not. */
  counts(): { readonly available: number; readonly unavailable: number };
  /** Returns a message for each port that is not available, unless the host lacks its address. */
  errors(): readonly string[];
  /** The same with their ports. */
  problems(): readonly PortProblem[];
  /** Whether another `claim` may have another result after the addresses of the host have changed. */
  dependsOnAddresses(): boolean;
  /** The prefixes on which the host can publish ports. */
  readonly addresses: () => readonly string[];
  releaseAll(): void;
};

const keyOf = ({ protocol, port, hostIp }: HostPort): string => `${protocol} ${hostIp} ${port}`;

/** Returns the error if one of the listeners uses the port, for containers that bind it themselves. */
export const portInUseError = (
  listeners: readonly Listener[],
  { protocol, port, hostIp }: HostPort,
): TswarmError | undefined => {
  const overlaps = (listenIp: string): boolean => hostIp === "" || listenIp === "" || listenIp === hostIp;
  const found = listeners.find(
    (listener) => listener.protocol === protocol && listener.port === port && overlaps(listener.hostIp),
  );
  if (found === undefined) return undefined;
  const owner = found.owner === "" ? "another program" : found.owner;
  return new TswarmError("conflict", `port ${port}/${protocol} of this host is in use by ${owner}`);
};

/** @param addresses returns the prefixes on which the host can publish ports */
export const createPublishedPorts = (
  netnsPath: string | null,
  addresses: () => readonly string[] = () => [],
): PublishedPorts => {
  /** The socket that holds each port. Undefined if the port needs no socket. */
  const held = new Map<string, number | undefined>();
  const unavailable = new Map<string, PublishedPort & { readonly error: TswarmError }>();
  /** The ports that wait for their address. */
  const waiting = new Map<string, PublishedPort & { readonly error: TswarmError }>();

  const release = (key: string): void => {
    const fd = held.get(key);
    held.delete(key);
    if (fd !== undefined) releasePort(fd);
  };

  const bind = (port: PublishedPort): boolean => {
    const key = keyOf(port);
    if (held.has(key)) return true;
    try {
      held.set(key, takePort(netnsPath, port));
      return true;
    } catch (error) {
      // The list of addresses can lag behind the kernel.
      const isWaiting = errnoOf(error) === "EADDRNOTAVAIL" || !hasAddress(addresses(), port.hostIp);
      (isWaiting ? waiting : unavailable).set(key, { ...port, error: TswarmError.from(error) });
      return isWaiting;
    }
  };

  return {
    claim(wanted) {
      unavailable.clear();
      waiting.clear();
      const keys = new Set(wanted.map(keyOf));
      for (const key of [...held.keys()]) if (!keys.has(key)) release(key);
      return wanted.filter(bind);
    },
    addresses,
    errorFor: (port) => (unavailable.get(keyOf(port)) ?? waiting.get(keyOf(port)))?.error,
    dependsOnAddresses: () => unavailable.size + waiting.size > 0,
    counts: () => ({ available: held.size, unavailable: unavailable.size }),
    errors: () => [...unavailable.values()].map(({ error }) => error.message).toSorted(),
    problems: () =>
      [...unavailable.values()].map(({ port, protocol, error }) => ({ port, protocol, text: error.message })),
    releaseAll: () => [...held.keys()].forEach(release),
  };
};
