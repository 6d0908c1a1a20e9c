// Formats times and sizes as Docker does (github.com/docker/go-units).
import { humanDuration } from "#base/text/human-duration.ts";

/** A duration within a sentence: "about a minute". */
export const durationText = (ms: number): string => humanDuration(ms).toLowerCase();

/** Both times in ms since the epoch. Clocks of hosts differ, so a time in the future counts as now. */
export const ago = (at: number, now: number): string => `${durationText(now - at)} ago`;

const SIZES = ["B", "kB", "MB", "GB", "TB"];

/** Formats bytes in decimal units with three significant digits: "1.24MB". */
export const humanSize = (bytes: number): string => {
  let value = bytes;
  let unit = 0;
  while (value >= 1_000 && unit < SIZES.length - 1) {
    value /= 1_000;
    unit++;
  }
  return `${Number(value.toPrecision(3))}${SIZES[unit]}`;
};

/** Formats bytes of memory in binary units: "1.5GiB". */
export const humanMemory = (bytes: number): string => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const unit = bytes < 1 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(bytes) / 10));
  return `${Number((bytes / 2 ** (10 * unit)).toPrecision(4))}${units[unit]}`;
};

export const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);
