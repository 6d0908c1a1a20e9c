// The names under which a container has learned addresses outside of the cluster. TTLs don't matter here: connections and
// the caches of programs outlive them.
import { BoundedMap } from "#base/bounded-map.ts";
import { addressesIn } from "#net/dns/wire.ts";
import { keyOfBytes } from "#net/flows/counts.ts";

/** Of one container. The address that was looked up or used longest ago is forgotten first. */
export const MAX_RESOLVED = 256;

export type ResolvedNames = {
  /** @param name as the container has asked for it, also if it is an alias */
  add(name: string, answer: Uint8Array): void;
  /** The latest name of an address, as returned by `addressKey`. */
  nameOf(address: string): string | undefined;
};

export const createResolvedNames = (): ResolvedNames => {
  const names = new BoundedMap<string, string>(MAX_RESOLVED);
  return {
    add(name, answer) {
      try {
        for (const address of addressesIn(answer, "answers")) names.set(keyOfBytes(address), name);
      } catch (error) {
        // The client can't use a malformed answer either.
        if (!(error instanceof RangeError)) throw error;
      }
    },
    nameOf(address) {
      const name = names.get(address);
      if (name !== undefined) names.set(address, name);
      return name;
    },
  };
};
