// Checks that our tables have exactly the content that was written, without a rule more or less.
//
// The kernel lists rules in another form than they were written in, so the texts can't be compared. Instead, the wanted
// ruleset is written into a temporary namespace, and the two listings are compared. That is done once for all rulesets
// that differ only in virtual IPs, backends or senders. The planner compares those itself.

import { BoundedMap } from "#base/bounded-map.ts";
import { addElements } from "#net/exec/elements.ts";
import { listOurTables } from "#net/exec/listing.ts";
import { withFreshNetns } from "#net/kernel/netns.ts";
import { runNft } from "#net/kernel/nft.ts";
import { NftSocket } from "#net/kernel/nft-socket.ts";
import type { HostState } from "#net/model/host-state.ts";
import type { Ruleset, Target } from "#net/plan/target.ts";

const MOST_KNOWN = 1_000;

/** Remembers what the kernel lists for each ruleset. */
export class Rulesets {
  /** Digests of listings, by digest of the ruleset. */
  readonly #known = new BoundedMap<string, string>(MOST_KNOWN);

  /** Marks tables as damaged that carry the digest of the wanted ruleset but have another content. */
  compare(target: Target, { namespaces }: HostState): void {
    for (const [ns, { ruleset }] of target) {
      const have = namespaces.get(ns);
      if (ruleset === undefined || have === undefined || have.nftListing === "") continue;
      if (have.nftDigest === ruleset.digest && have.nftListing !== this.#listingOf(ns, ruleset))
        have.nftDigest = "damaged";
      have.nftListing = "";
    }
  }

  #listingOf(ns: string, ruleset: Ruleset): string {
    const { digest, text } = ruleset;
    const known = this.#known.get(digest);
    if (known !== undefined) return known;
    const listing = withFreshNetns(() => {
      runNft(null, text);
      const socket = NftSocket.open(null);
      try {
        socket.run(addElements(ruleset), "elements of a sample");
        return listOurTables(null, ns, socket)!.digest;
      } finally {
        socket.close();
      }
    });
    this.#known.set(digest, listing);
    return listing;
  }
}
