// A group of figures is measured on the same pairs of clusters. A pair has one new cluster of each build.
import type { ClusterOptions } from "#test-cluster/harness/namespaces/cluster.ts";
import type { Build } from "#test-cluster/release/upgrade/builds.ts";

export type Figure = {
  readonly title: string;
  readonly unit: string;
  /** More is better. */
  readonly isRate?: boolean;
};

/** One half of a pair. */
export type Side = {
  readonly build: Build;
  readonly identity: Pick<ClusterOptions, "name" | "number">;
  /** Adds the value of the next round. */
  record(figure: Figure, value: number): void;
};

export type Both<T> = readonly [T, T];

export type Group = {
  readonly figures: readonly Figure[];
  /** Its part of a whole run. A faster machine measures more pairs in this time. */
  readonly seconds: number;
  /** Creates a cluster for each side, records all figures, and removes the clusters. */
  measurePair(sides: Both<Side>): Promise<void>;
};

/** Runs `use` while the clusters of both sides exist. `open` creates one, and removes it after its callback. */
export const withBoth = <T>(
  [first, second]: Both<Side>,
  open: (side: Side, use: (opened: T) => Promise<void>) => Promise<void>,
  use: (both: Both<T>) => Promise<void>,
): Promise<void> => open(first, (one) => open(second, (other) => use([one, other])));

/** Measures both in each round. They take turns in going first. */
export const inTurns = async <T>(both: Both<T>, rounds: number, measure: (one: T) => Promise<void>): Promise<void> => {
  for (let round = 0; round < rounds; round++)
    for (const one of round % 2 === 0 ? both : both.toReversed()) await measure(one);
};
