import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import type { Site } from "./site.ts";

/** A script that is timed. */
export type Command = {
  readonly on: NodeLayout;
  readonly script: string;
  /** Runs after each measurement, and is not timed. */
  readonly cleanUp?: () => unknown;
  /** Its output, so that a command can't be fast by losing data. */
  readonly prints?: number;
};

export type Row = {
  readonly name: string;
  readonly ours: Command;
  /** Rows may share this object. It is then measured once in each round. */
  readonly peer: Command & { readonly name: string };
  /** The largest ratio of the times that is good enough. */
  readonly goal: number;
  /** Ends what was started for this row outside of the hosts. */
  readonly close?: () => void;
};

/** Prepares the rows of one feature. @param scale 1 for small inputs, and 10 for large ones */
export type Feature = (site: Site, scale: number) => Promise<Row[]>;
