// Sets of port ranges. Pure.
import type { PolicyPorts } from "#proto/gen/policy.ts";

/** By protocol. The ranges are sorted, and don't overlap. */
export type PortSet = ReadonlyMap<string, readonly PolicyPorts[]>;

export const portSet = (ranges: readonly PolicyPorts[]): PortSet => {
  const set = new Map<string, PolicyPorts[]>();
  for (const range of ranges.toSorted((a, b) => a.first - b.first)) {
    const list = set.get(range.protocol) ?? [];
    set.set(range.protocol, list);
    const before = list.at(-1);
    if (before === undefined || before.last < range.first) list.push(range);
    else if (before.last < range.last) list[list.length - 1] = { ...before, last: range.last };
  }
  return set;
};

export const hasPort = (set: PortSet, protocol: string, port: number): boolean => {
  const ranges = set.get(protocol) ?? [];
  let [low, high] = [0, ranges.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (port < ranges[middle]!.first) high = middle;
    else if (port > ranges[middle]!.last) low = middle + 1;
    else return true;
  }
  return false;
};

/** Cuts ranges at each other's ends, so that none overlap. */
export const piecesOf = (ranges: readonly PolicyPorts[]): PolicyPorts[] =>
  [...Map.groupBy(ranges, (range) => range.protocol)].flatMap(([protocol, list]) => {
    const cuts = [...new Set(list.flatMap(({ first, last }) => [first, last + 1]))].sort((a, b) => a - b);
    return cuts.slice(1).map((end, i) => ({ protocol, first: cuts[i]!, last: end - 1 }));
  });
