// Applies `allow_to` to the outside names of one container (docs/design/policy-names.md).

import { BoundedMap } from "#base/bounded-map.ts";
import { TswarmError } from "#base/errors.ts";
import { addressText } from "#net/codec/address.ts";
import { RCODE } from "#net/dns/packet.ts";
import type { Gate } from "#net/dns/server.ts";
import { answeredAddresses, responseCode } from "#net/dns/wire.ts";
import type { Grant } from "#net/policy/types.ts";
import type { Policy } from "#proto/gen/policy.ts";
import { lookupOutcome, patternsFor } from "#specs/policy/dns-names.ts";
import { dnsIdentity } from "#specs/policy/peer.ts";

/** Added to each TTL. Java keeps an answer for 30 s whatever its TTL, and a client needs time to connect. */
export const GRACE_SECONDS = 35;
/** The latest answers of a container are kept for rules that are added later, up to this many addresses. */
export const MAX_REMEMBERED = 256;
const MAX_RECENT_NAMES = 32;

export type NameGate = Gate & {
  /** Call it before the kernel gets the new rules, so that open connections to a name survive its new rule. */
  setPolicy(policy: Policy | undefined): void;
};

export type NameGateOptions = {
  readonly monotonic: () => number;
  /** Those of the container. */
  readonly searchDomains: () => readonly string[];
  readonly grant: (grants: readonly Grant[]) => void;
  readonly onDenied: (name: string, clientPort: number, isAudited: boolean) => void;
  readonly onError: (error: TswarmError) => void;
};

type Learned = { readonly name: string; readonly address: string; readonly untilMs: number };

export const createNameGate = ({ monotonic, searchDomains, grant, onDenied, onError }: NameGateOptions): NameGate => {
  let policy: Policy | undefined;
  const remembered = new BoundedMap<string, Learned>(MAX_REMEMBERED);
  const recentlyDenied = new BoundedMap<string, true>(MAX_RECENT_NAMES);

  /** False if the kernel has failed. */
  const allow = (learned: readonly Learned[], patternsOf: (name: string) => readonly string[]): boolean => {
    const grants = learned.flatMap(({ name, address, untilMs }) => {
      const seconds = Math.max(0, Math.ceil((untilMs - monotonic()) / 1000)) + GRACE_SECONDS;
      return patternsOf(name).map((pattern) => ({ address, peer: dnsIdentity(pattern), seconds }));
    });
    try {
      if (grants.length > 0) grant(grants);
      return true;
    } catch (error) {
      onError(TswarmError.from(error));
      return false;
    }
  };

  /** Whether the client's library has only appended a search domain to a name that is judged by itself. */
  const isSearchAttempt = (name: string): boolean =>
    searchDomains().some((domain) => {
      const suffix = `.${domain.toLowerCase().replace(/\.$/, "")}`;
      const stem = name.slice(0, -suffix.length);
      return name.endsWith(suffix) && (recentlyDenied.has(stem) || lookupOutcome(policy, stem) === "allowed");
    });

  return {
    setPolicy(next) {
      const before = policy;
      policy = next;
      if (next === before || next?.allowTo === undefined) return;
      allow([...remembered.values()], (name) =>
        patternsFor(next, name).filter((pattern) => !patternsFor(before, name).includes(pattern)),
      );
    },
    judge(name, clientPort) {
      if (lookupOutcome(policy, name) !== "denied") return "forwarded";
      recentlyDenied.set(name, true);
      if (!name.includes(".") || isSearchAttempt(name)) return "not_found";
      onDenied(name, clientPort, false);
      return "denied";
    },
    admit(name, clientPort, answer) {
      if (responseCode(answer) !== RCODE.NOERROR) return true;
      if (lookupOutcome(policy, name) === "audited") onDenied(name, clientPort, true);
      const learned = answeredAddresses(answer).map(({ bytes, seconds }) => ({
        name,
        address: addressText(bytes),
        untilMs: monotonic() + seconds * 1000,
      }));
      for (const each of learned) remembered.set(`${each.address} ${name}`, each);
      const patterns = patternsFor(policy, name);
      return allow(learned, () => patterns);
    },
  };
};
