// Watches the node's own address. While the host lacks it, the node is degraded. If the host has got another one instead, for
// example by DHCP, the node moves to it. address-successor.ts makes the choice.
import { isDeepStrictEqual } from "node:util";
import { TswarmError } from "#base/errors.ts";
import type { Component, Supervised, Supervisor } from "#base/supervisor.ts";
import { specialUse } from "#net/ipam/special-use.ts";
import {
  addressOf,
  type LinkAddress,
  neighboursOf,
  successorOf,
} from "#node-agent/cluster/membership/address-successor.ts";
import { withAdvertiseAddress } from "#node-agent/cluster/membership/advertise-address.ts";
import { isOneOfSeveral, ownAddress } from "#node-agent/cluster/membership/host-identity.ts";
import type { AddressSource } from "#node-agent/cluster/membership/kernel-addresses.ts";
import type { NodeParts } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import type { Addresses, AddressPlace, NodeState } from "#node-agent/cluster/membership/state/node-state.ts";

/** The old address must be gone, and the new one present, for this long. */
export const SETTLE_MS = 10_000;
/** After this time without its address, the only manager is restarted on the loopback interface. */
export const LOOPBACK_MS = 2_000;
/** An address that the link has had beside the node's for this long has another purpose, and never replaces it. */
export const COEXISTENCE_MS = 60_000;
/** Addresses that keep changing would make the list grow for ever. */
const MOST_OTHERS = 32;
const NEVER = Number.POSITIVE_INFINITY;

export type AddressFollower = { isMissing(): boolean; stop(): void };

type Parts = Pick<NodeParts, "store" | "manager" | "session" | "clock" | "logger">;

/** The saved place is outdated after `--advertise-addr`. */
const placeOf = (addresses: Addresses): AddressPlace | undefined =>
  addresses.place && addressOf(addresses.place) === ownAddress(addresses) ? addresses.place : undefined;

const missingError = (addresses: Addresses): TswarmError => {
  const wanted = addresses.translated === undefined ? "the new address" : "the public address";
  const remedy = `Configure it again, or start the agent once with --advertise-addr and ${wanted}`;
  return new TswarmError("unavailable", `this host no longer has the address ${ownAddress(addresses)}. ${remedy}`);
};

const isOnlyManager = ({ advertise, managers }: Addresses): boolean => isDeepStrictEqual(managers, [advertise]);

const mayMoveTo = (addresses: Addresses, next: LinkAddress): boolean => {
  // Only the operator knows whether the NAT gateway translates to a new address.
  if (addresses.translated !== undefined) return false;
  // A clone of a manager's machine has a new address too, and would take the place of the original in the quorum.
  return !isOneOfSeveral(addresses) || placeOf(addresses)?.mac === next.mac;
};

/** Applies a change of the addresses to the manager and the session. */
const restartWith = ({ store, manager, session }: Parts, change: Partial<NodeState>): Promise<void> =>
  runExclusively(store, "changing address", async () => {
    store.update(change);
    // The next step of follow-cluster.ts starts it again.
    if (store.state().manager !== "stopped") await manager.stop();
    session.open();
  });

const moveTo = async (parts: Parts, before: Addresses, next: LinkAddress): Promise<void> => {
  const address = addressOf(next);
  const moved = withAdvertiseAddress(before, address, new Map([[next.link, [address]]]));
  const place = { link: next.link, mac: next.mac, cidr: next.cidr, others: placeOf(before)?.others ?? [] };
  await restartWith(parts, { addresses: { ...moved, place }, isOnLoopback: false });
  parts.logger.warn("advertised address changed", { from: before.advertise, to: moved.advertise, link: next.link });
  if (isOnlyManager(before))
    parts.logger.warn("the only manager has moved, run `tsctl cluster join` with its new address on each worker");
};

/** Calls `step` after each change of the host's addresses or of the node's state, and when the time that it returns is over. */
const onEachChange =
  ({ store, clock }: Parts, source: AddressSource, step: () => Promise<number>): Component =>
  async (signal) => {
    let wake = (): void => {};
    const watch = source.watch(() => wake());
    const stopListening = store.onChange(() => wake());
    signal.addEventListener("abort", () => wake());
    try {
      while (!signal.aborted) {
        const changed = new Promise<void>((resolve) => {
          wake = resolve;
        });
        const waitMs = await step();
        const cancel = waitMs === NEVER ? undefined : clock.after(waitMs, wake);
        await changed;
        cancel?.();
      }
    } finally {
      stopListening();
      watch.close();
    }
  };

/** @param onChange called when the result of `isMissing` has changed */
export const followAddress = (
  parts: Parts,
  supervisor: Pick<Supervisor, "keep">,
  source: AddressSource,
  onChange: () => void,
): AddressFollower => {
  const { store, session, clock, logger } = parts;
  /** A component that always fails. It reports the missing address. */
  let missing: Supervised | undefined;
  /** Times are monotonic. */
  let candidate: { readonly address: string; readonly since: number } | undefined;
  let missingSince = 0;
  let neighboursSince = new Map<string, number>();

  const setMissing = (error: TswarmError | undefined): void => {
    if ((error === undefined) === (missing === undefined)) return;
    if (error === undefined) logger.info("this host has the node's address again");
    void missing?.stop();
    missingSince = clock.monotonic();
    missing = error && supervisor.keep("address", () => Promise.reject(error));
    onChange();
  };

  /** Saves where the address is, for the time when it is gone. Returns the time until that has to be done again. */
  const remember = (addresses: Addresses, own: LinkAddress, all: readonly LinkAddress[]): number => {
    const now = clock.monotonic();
    const known = placeOf(addresses);
    // After a change of the IPv6 prefix, the old address stays beside its successor for hours (RFC 4862, section 5.5.3).
    const neighbours = own.isDeprecated && known !== undefined ? [] : neighboursOf(own, all);
    const unknown = neighbours.filter((address) => !known?.others.includes(address));
    const firstSeen = known === undefined ? -NEVER : now;
    neighboursSince = new Map(unknown.map((address) => [address, neighboursSince.get(address) ?? firstSeen]));
    const leftMs = (address: string): number => neighboursSince.get(address)! + COEXISTENCE_MS - now;
    const others = [...(known?.others ?? []), ...unknown.filter((address) => leftMs(address) <= 0)];
    const place = { link: own.link, mac: own.mac, cidr: own.cidr, others: others.slice(-MOST_OTHERS) };
    const error = isDeepStrictEqual(place, known) ? undefined : store.accept({ addresses: { ...addresses, place } });
    if (error !== undefined) logger.warn("failed to save the link of the node's address", { error });
    return Math.min(...unknown.map(leftMs).filter((ms) => ms > 0));
  };

  /** Moves to the successor when it has stayed long enough. Returns the time until then. */
  const follow = async (addresses: Addresses, all: readonly LinkAddress[]): Promise<number> => {
    const next = successorOf(ownAddress(addresses), placeOf(addresses), all);
    if (next === undefined || !mayMoveTo(addresses, next)) {
      candidate = undefined;
      return NEVER;
    }
    if (candidate?.address !== addressOf(next)) {
      candidate = { address: addressOf(next), since: clock.monotonic() };
      // The connection from the old address is dead. Before that is noticed, the node could count as down.
      session.open();
    }
    const leftMs = candidate.since + SETTLE_MS - clock.monotonic();
    if (leftMs <= 0) await moveTo(parts, addresses, next);
    return Math.max(leftMs, 0);
  };

  /** Lets the agent reach the only manager, so that containers can start. Returns the time until that is due. */
  const fallBack = async (addresses: Addresses): Promise<number> => {
    if (!isOnlyManager(addresses) || store.state().isOnLoopback) return NEVER;
    const leftMs = missingSince + LOOPBACK_MS - clock.monotonic();
    if (leftMs <= 0) await restartWith(parts, { isOnLoopback: true });
    return Math.max(leftMs, 0);
  };

  /** Returns the time until the next step, unless something changes before. */
  const step = async (): Promise<number> => {
    const { addresses, activity, isOnLoopback } = store.state();
    if (activity) return NEVER;
    // A private cluster has a loopback address.
    const isWatched = addresses !== undefined && specialUse(ownAddress(addresses)) === undefined;
    const all = isWatched ? source.read() : [];
    const own = addresses && all.find((other) => addressOf(other) === ownAddress(addresses));
    if (isWatched && own === undefined) {
      setMissing(missingError(addresses));
      const followMs = await follow(addresses, all);
      return followMs === 0 ? 0 : Math.min(followMs, await fallBack(addresses));
    }
    candidate = undefined;
    setMissing(undefined);
    const waitMs = addresses && own ? remember(addresses, own, all) : NEVER;
    if (isOnLoopback) await restartWith(parts, { isOnLoopback: false });
    return waitMs;
  };

  const watching = supervisor.keep("address watch", onEachChange(parts, source, step));
  return { isMissing: () => missing !== undefined, stop: () => void watching.stop() };
};
