// Gets and keeps the address that a DHCP server leases to one interface of a container. The protocol is in net/dhcp; this
// is its connection to the network and the clock.
//
// The socket is open only while an answer is expected. A container's other traffic then costs nothing.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { FrameFilter } from "#net/codec/packet.ts";
import {
  boundClient,
  type ClientState,
  type LeaseClient,
  type Moment,
  newClient,
  type Step,
} from "#net/dhcp/client-state.ts";
import type { Lease } from "#net/dhcp/lease.ts";
import { openPacketSocket, type PacketSocket } from "#net/kernel/packet-socket.ts";

/** When the interface can't be used yet, or was removed by others and will be repaired. */
const RETRY_MS = 1_000;

/** DHCP for one address family. */
export type LeaseProtocol = {
  /** Accepts the frames that the client handles. */
  readonly filter: FrameFilter;
  /** Returns the client for an interface with this MAC. Throws TswarmError if the interface can't be used yet. */
  client(mac: string): LeaseClient;
};

export type LeaseKeeperOptions = {
  readonly netnsPath: string;
  readonly ifname: string;
  readonly protocol: LeaseProtocol;
  /** The lease that an earlier process of the agent has got. */
  readonly lease: Lease | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Called when the lease was gained, renewed or lost, and when the result of `problem` has changed. */
  readonly onChange: () => void;
};

export type LeaseKeeper = {
  /** The present lease. Its address may be used. */
  lease(): Lease | undefined;
  /** Why the client has no lease, or may lose it. "" if all is well. */
  problem(): string;
  /** Gives the address back, and stops. */
  release(): void;
  /** Stops. The lease remains valid. */
  stop(): void;
};

export const startLeaseKeeper = (options: LeaseKeeperOptions): LeaseKeeper => {
  const { netnsPath, ifname, protocol, clock, logger, random, onChange } = options;
  const moment = (): Moment => ({ nowMs: clock.monotonic(), random });
  let state: ClientState = options.lease === undefined ? newClient(moment()) : boundClient(options.lease, moment());
  let link: { readonly socket: PacketSocket; readonly client: LeaseClient } | undefined;
  /** Why the interface can't be used, and how often in a row. */
  let failure = "";
  let failures = 0;
  let cancelTimer = (): void => {};

  const closeLink = (): void => {
    link?.socket.close();
    link = undefined;
  };
  const openLink = (): NonNullable<typeof link> => {
    if (link !== undefined) return link;
    const socket = openPacketSocket(netnsPath, ifname, protocol.filter, (frame) => {
      step(({ client }) => client.onFrame(state, frame, moment()));
    });
    try {
      link = { socket, client: protocol.client(socket.mac) };
      return link;
    } catch (error) {
      socket.close();
      throw error;
    }
  };

  const schedule = (delayMs: number): void => {
    cancelTimer();
    cancelTimer = clock.after(Math.max(delayMs, 0), wake);
  };

  const problem = (): string => {
    if (failure !== "") return failure;
    const silent = "no DHCP server answers";
    if (state.lease === undefined) return silent;
    // One lost packet is no problem.
    const isLate = state.phase === "rebinding" || (state.phase === "renewing" && state.sent > 1);
    return isLate ? `${silent}, so the lease can't be renewed` : "";
  };

  const take = ({ state: next, frames }: Step): void => {
    const before = { lease: state.lease, problem: problem() };
    state = next;
    for (const frame of frames) link?.socket.send(frame);
    if (state.phase === "bound") closeLink();
    // Also if nothing has changed: a timer may run a moment too early.
    schedule(state.wakeMs - clock.monotonic());
    if (state.lease !== before.lease || problem() !== before.problem) onChange();
  };

  /** Takes a step of the client. If the interface can't be used, tries again later. */
  const step = (next: (link: { readonly client: LeaseClient }) => Step): void => {
    try {
      take(next(openLink()));
      failure = "";
      failures = 0;
    } catch (error) {
      failure = TswarmError.from(error).message;
      // The interface of a container that was just connected to a network may not exist yet.
      if (++failures === 3) logger.warn("failed to ask for an address", { interface: ifname, error });
      // It may have been created again.
      closeLink();
      schedule(RETRY_MS);
    }
  };
  const wake = (): void => step(({ client }) => client.onTime(state, moment()));
  schedule(state.wakeMs - clock.monotonic());

  const stop = (): void => {
    cancelTimer();
    closeLink();
  };

  return {
    lease: () => state.lease,
    problem,
    release() {
      const { lease } = state;
      try {
        if (lease !== undefined) {
          const { socket, client } = openLink();
          socket.send(client.releaseFrame(lease, moment()));
        }
      } catch (error) {
        // The server frees the address when the lease ends.
        logger.debug("failed to release an address", { interface: ifname, error });
      }
      stop();
    },
    stop,
  };
};
