// How far a log was sent to another receiver. Lines have no numbers, so their times are compared.
import { readFileSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";

/** The last line that was sent: its time, and how many lines with this time were sent. */
export type Position = { readonly atUs: number; readonly count: number };

/** The position after one more line. */
export const nextPosition = (position: Position, { atUs }: LogPiece): Position => ({
  atUs,
  count: atUs === position.atUs ? position.count + 1 : 1,
});

/** The file can't be read if nothing was sent yet, or if the host lost power while it was written. */
export const readPosition = (path: string): Position =>
  attempt(() => JSON.parse(readFileSync(path, "utf8"))) ?? { atUs: 0, count: 0 };

/** Returns a function that tells whether a line was sent before. The lines must be given in the order of the log. */
export const createSkip = ({ atUs, count }: Position) => {
  let left = count;
  let isPast = false;
  return (line: LogPiece): boolean => {
    // After the first new line all others are new, even if the clock was set back.
    isPast ||= line.atUs > atUs || (line.atUs === atUs && left-- <= 0);
    return !isPast;
  };
};
