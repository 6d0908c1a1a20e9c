// Uses a floating address while this node has its lease: checks that it is free, adds it to the link, and announces it.

import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { openPacketSocket } from "#net/kernel/packet-socket.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { announcementFrames, claimFilter, etherTypeOf, probeFrame, senderOf } from "./frames.ts";
import type { Placement } from "./placement.ts";

/** The address is free if so many probes in a row get no answer. */
const PROBES = 2;
const PROBE_MS = 50;
/** The kernel of a node whose agent was killed may answer for this long. That is not worth a report. */
const LEFTOVER_MS = 2_000;
const SLOW_PROBE_MS = 1_000;
/** The kernel removes the address a second after the last refresh. */
const REFRESH_MS = 200;
/** The pauses between announcements double up to this. They never end, because a neighbour may have missed them all. */
const ANNOUNCE_MS = 10_000;

export type HoldStatus = { readonly isHeld: boolean; readonly problem: string };

export type HoldOptions = {
  readonly netnsPath: string | null;
  readonly placement: Placement;
  readonly clock: Clock;
  readonly hasLease: () => boolean;
  /** With a hook, other claims to the address don't count: a cloud answers for the former holder until the hook has run. */
  readonly hasHook: () => boolean;
  /** Also called without a change. */
  readonly onStatus: (status: HoldStatus) => void;
  /** Nothing is refreshed any more. The caller must still end the hold. */
  readonly onError: (error: unknown) => void;
};

/** Returns the function that removes the address again. Both throw if the kernel refuses. */
export const holdAddress = ({
  netnsPath,
  placement,
  clock,
  hasLease,
  hasHook,
  onStatus,
  onError,
}: HoldOptions): (() => void) => {
  const { address, link, linkIndex, ownMacs } = placement;
  const began = clock.monotonic();
  let unanswered = 0;
  let rival: { readonly mac: string; readonly at: number } | undefined;
  let isHeld = false;
  let announceAt = 0;
  const announcePauses = createBackoff({ firstMs: REFRESH_MS, longestMs: ANNOUNCE_MS });

  const onClaim = (frame: Uint8Array): void => {
    const mac = senderOf(frame);
    if (ownMacs.includes(mac)) return;
    rival = { mac, at: clock.monotonic() };
    unanswered = 0;
  };
  const socket = openPacketSocket(netnsPath, link, claimFilter(address), onClaim, etherTypeOf(address));
  let rtnl: Rtnl | undefined;

  const conflict = (now: number): string =>
    rival && now - rival.at < 1.5 * ANNOUNCE_MS ? `another machine on ${link} uses it, with the MAC ${rival.mac}` : "";

  /** Like `refresh`, it returns the time until the next step. */
  const probe = (now: number): number => {
    unanswered++;
    socket.send(probeFrame(socket.mac, address));
    if (rival === undefined || now - began < LEFTOVER_MS) return PROBE_MS;
    onStatus({ isHeld, problem: conflict(now) });
    return SLOW_PROBE_MS;
  };

  const refresh = (now: number): number => {
    if (!isHeld) rival = undefined;
    rtnl ??= Rtnl.open(netnsPath);
    rtnl.floatingSet(linkIndex, address);
    isHeld = true;
    if (now >= announceAt) {
      for (const frame of [probeFrame(socket.mac, address), ...announcementFrames(socket.mac, address)])
        socket.send(frame);
      announceAt = now + announcePauses.next();
    }
    onStatus({ isHeld, problem: conflict(now) });
    return REFRESH_MS;
  };

  const step = (): void => {
    if (!hasLease()) return;
    try {
      // On a busy host, this timer may run before the event loop has delivered an answer.
      socket.drain();
      if (hasHook()) rival = undefined;
      const action = isHeld || hasHook() || unanswered >= PROBES ? refresh : probe;
      cancel = clock.after(action(clock.monotonic()), step);
    } catch (error) {
      onError(error);
    }
  };
  let cancel = clock.after(0, step);

  return () => {
    cancel();
    try {
      rtnl?.floatingDel(linkIndex, address);
    } finally {
      rtnl?.close();
      socket.close();
    }
  };
};
