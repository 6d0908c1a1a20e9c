// The keys and values of the maps, as offsets in bytes. net/bpf/policy/maps.h defines and explains them.
import { QUOTA, SECONDS } from "#net/bpf/gen/policy.ts";

export * from "#net/bpf/gen/policy.ts";

/** The class of a filter tells the program which link it runs for, and whether the container has sent the packet. */
export const classOf = (slot: number, isOut: boolean): number => (slot << 1) | Number(isOut);

/** Keys of prefixes begin with the number of bits that count after that field. */
export const bitsBefore = (offset: number): number => 8 * (offset - 4);

type Stage = { readonly seconds: number; readonly quota: number };
const stage = (name: keyof typeof QUOTA): Stage => ({ seconds: SECONDS[name], quota: QUOTA[name] });

export const STAGES = {
  unanswered: stage("unanswered"),
  answered: stage("answered"),
  established: stage("established"),
} as const;
