import type { InitRequest } from "#proto/gen/node.ts";

/** Docker's clients may choose the loopback address for a swarm of one node. Such a swarm keeps the address of a private cluster. */
export const advertisesLoopback = ({ advertiseAddr }: InitRequest): boolean =>
  ["127.0.0.1", "lo"].includes(advertiseAddr.split(":")[0]!);
