/** The last result of `toISOString`, which would take most of the time. Many log lines have the same second. */
let last = { second: Number.NaN, text: "" };

/** Formats microseconds since the epoch as UTC without the zone: "2026-12-17T15:39:51.792320". Dates have only milliseconds. */
export const microsecondText = (atUs: number): string => {
  const second = Math.floor(atUs / 1e6);
  if (second !== last.second) last = { second, text: new Date(second * 1_000).toISOString().slice(0, 19) };
  return `${last.text}.${String(atUs % 1e6).padStart(6, "0")}`;
};
