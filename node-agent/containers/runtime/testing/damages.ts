import { rmSync, statSync, truncateSync, writeFileSync } from "node:fs";

/** What a power loss, a bad disk or a person can do to a file. */
export const DAMAGES: Readonly<Record<string, (path: string) => void>> = {
  empty: (path) => truncateSync(path),
  cut: (path) => truncateSync(path, Math.floor(statSync(path).size / 3)),
  zeroed: (path) => writeFileSync(path, Buffer.alloc(statSync(path).size)),
  garbage: (path) => writeFileSync(path, Buffer.alloc(statSync(path).size, "ff03a7", "hex")),
  "other JSON": (path) => writeFileSync(path, "{}"),
  missing: (path) => rmSync(path),
};
