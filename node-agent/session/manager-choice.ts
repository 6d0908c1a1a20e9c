// Chooses the manager to connect to while the agent looks for the leader.
import type { Clock } from "#base/clock.ts";
import type { TswarmError } from "#base/errors.ts";

/** How long a manager that did not respond is avoided. An election ends within this time. */
const AVOID_MS = 5_000;

export type ManagerChoice = {
  /** Undefined when no manager is known. */
  next(): string | undefined;
  /** The manager has accepted the session, so it is the leader. It is the first choice for the next session. */
  accepted(address: string): void;
  /** The manager did not respond in time. It is avoided for a while, unless `isStillSilent` returns false. */
  silent(address: string, isStillSilent?: () => boolean): void;
  /**
   * The session has ended. Returns true if `error` names a leader at another address, which can be tried immediately.
   */
  ended(address: string, error?: TswarmError): boolean;
};

export const createManagerChoice = (clock: Clock, managers: () => readonly string[]): ManagerChoice => {
  /** Empty if there is none. */
  let preferred = "";
  /** The last manager that did not respond. Until this time, ignore other managers that name it as the leader. */
  let silent = { address: "", until: 0, isStillSilent: (): boolean => true };
  let turn = 0;
  const isSilent = (address: string): boolean =>
    address === silent.address && clock.monotonic() < silent.until && silent.isStillSilent();
  return {
    next() {
      if (preferred !== "") return preferred;
      const known = managers();
      const others = known.filter((address) => !isSilent(address));
      const candidates = others.length > 0 ? others : known;
      return candidates[turn++ % Math.max(1, candidates.length)];
    },
    accepted(address) {
      preferred = address;
    },
    silent(address, isStillSilent = () => true) {
      silent = { address, until: clock.monotonic() + AVOID_MS, isStillSilent };
    },
    ended(address, error) {
      const leader = error?.leaderAddr ?? "";
      preferred = isSilent(leader) ? "" : leader;
      return preferred !== "" && preferred !== address;
    },
  };
};
