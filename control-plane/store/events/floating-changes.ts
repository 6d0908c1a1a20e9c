import type { Node } from "#proto/gen/types.ts";
import { heldAddresses } from "#proto/model/floating.ts";

/** The floating addresses that a node holds in state `a` but not in state `b`, as a reason. Undefined if there are none. */
export const heldOnlyIn = (a: Node | undefined, b: Node | undefined): string | undefined =>
  heldAddresses(a)
    .filter((address) => !heldAddresses(b).includes(address))
    .join(", ") || undefined;
