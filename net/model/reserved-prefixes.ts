// The prefixes that no new network can use.
import { RESERVED_FOR_TRANSIT } from "#net/model/own-prefixes.ts";
import { HOP_RANGES, WORKLOAD_RANGES } from "#net/model/workload-address.ts";

export const RESERVED_PREFIXES: readonly { readonly prefix: string; readonly purpose: string }[] = [
  ...RESERVED_FOR_TRANSIT.map((prefix) => ({ prefix, purpose: "the transit links of overlays" })),
  ...[WORKLOAD_RANGES, HOP_RANGES].flatMap(Object.values).map((prefix) => ({ prefix, purpose: "network policies" })),
];
