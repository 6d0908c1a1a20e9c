// Chooses the manager to connect to while the agent looks for the leader.
import type { Clock } from "#base/clock.ts";
import type { TswarmError } from "#base/errors.ts";
import type { Random } from "#base/random.ts";

/** How long other managers are asked first after one did not respond. */
const AVOID_MS = 5_000;
/** Managers that still name a leader after it has been silent for this long can hear it. Otherwise they had replaced it. */
const ELECTION_MS = 3_000;
/** Less than the 15 s that a new leader gives to nodes, because the awaited manager may be frozen. */
const PATIENCE_MS = 10_000;
const ONLY_MANAGER_PATIENCE_MS = 30_000;

export type ManagerChoice = {
  /** Undefined when no manager is known. */
  next(): string | undefined;
  /** Whether the last manager that answered has named this one as the leader. */
  isPreferred(address: string): boolean;
  /** The manager's host has accepted the connection, but the manager has not responded in time. */
  late(address: string): void;
  /**
   * The time to accept a session for a manager that was late, if the others name it as the leader or most were late as well. Otherwise 0.
   * Without it, a slow host would give up each attempt.
   */
  patienceMs(address: string): number;
  /** The manager has accepted the session, so it is the leader. It is the first choice for the next session. */
  accepted(address: string): void;
  /** The manager has not responded for `silentMs`. It is avoided for a while, unless another one names it as the leader. */
  silent(address: string, silentMs: number): void;
  /** The manager's host answers no probes. It is avoided for a while, unless `isStillSilent` returns false. */
  lost(address: string, isStillSilent: () => boolean): void;
  /**
   * The session has ended. Returns true if `error` names a leader at another address, which can be tried immediately.
   */
  ended(address: string, error?: TswarmError): boolean;
};

export const createManagerChoice = (clock: Clock, random: Random, managers: () => readonly string[]): ManagerChoice => {
  /** Empty if there is none. */
  let preferred = "";
  /** The last manager that did not respond. Until `distrustedUntil`, ignore other managers that name it as the leader. */
  let silent = { address: "", until: 0, distrustedUntil: 0, isStillSilent: (): boolean => true };
  /** The managers that were late, and have not answered since. */
  const late = new Set<string>();
  let turn = 0;
  const isSilent = (address: string, until = silent.until): boolean =>
    address === silent.address && clock.monotonic() < until && silent.isStillSilent();
  return {
    next() {
      if (preferred !== "") return preferred;
      const known = managers();
      if (isSilent(known[turn % known.length] ?? "")) turn++;
      return known[turn++ % known.length];
    },
    isPreferred: (address) => address === preferred,
    late: (address) => void late.add(address),
    patienceMs(address) {
      const count = managers().length;
      const mostAreLate = managers().filter((each) => late.has(each)).length > count / 2;
      if (!late.has(address) || (address !== preferred && !mostAreLate)) return 0;
      return count === 1 ? ONLY_MANAGER_PATIENCE_MS : PATIENCE_MS;
    },
    accepted(address) {
      late.clear();
      preferred = address;
      // When this leader is lost, the agents don't all ask the same manager.
      turn = Math.floor(random.float() * managers().length);
    },
    silent(address, silentMs) {
      const now = clock.monotonic();
      const distrustedUntil = now - silentMs + ELECTION_MS;
      silent = { address, until: now + AVOID_MS, distrustedUntil, isStillSilent: () => true };
    },
    lost(address, isStillSilent) {
      const until = clock.monotonic() + AVOID_MS;
      silent = { address, until, distrustedUntil: until, isStillSilent };
    },
    ended(address, error) {
      if (error?.code === "not_leader") late.delete(address);
      const leader = error?.leaderAddr ?? "";
      preferred = isSilent(leader, silent.distrustedUntil) ? "" : leader;
      return preferred !== "" && preferred !== address;
    },
  };
};
