// For tests: temporary namespaces that `ip -n NAME` finds too, so that iproute2 and nft can check the results
// independently.
import { execFileSync } from "node:child_process";
import { globSync } from "node:fs";
import { createNetns, deleteNetns } from "../netns.ts";

export type ScratchNetns = {
  readonly path: string;
  readonly name: string;
  /** Output of `ip -j -d …` parsed. */
  // biome-ignore lint/suspicious/noExplicitAny: the shape is iproute2's
  ip(...args: string[]): any[];
  // biome-ignore lint/suspicious/noExplicitAny: the shape is iproute2's
  bridge(...args: string[]): any[];
  exec(program: string, ...args: string[]): string;
  remove(): void;
};

let count = 0;

const FOLDER = "/run/netns";
const prefixOf = (pid: number): string => `tswt-${pid}-`;

/** Removes the namespaces that a process has left behind. */
export const removeScratchNetns = (pid: number): void => {
  for (const path of globSync(`${FOLDER}/${prefixOf(pid)}*`)) deleteNetns(path);
};

export const scratchNetns = (): ScratchNetns => {
  const name = `${prefixOf(process.pid)}${++count}`;
  const path = `${FOLDER}/${name}`;
  // The first `ip netns add` after a boot mounts the folder on itself. Namespaces that exist by then can't be deleted any more.
  if (count === 1) execFileSync("ip", ["netns", "add", name]);
  else createNetns(path);
  const json = (program: string, args: string[]) =>
    JSON.parse(execFileSync(program, ["-n", name, "-j", "-d", ...args], { encoding: "utf8" }) || "[]");
  return {
    path,
    name,
    ip: (...args) => json("ip", args),
    bridge: (...args) => json("bridge", args),
    exec: (program, ...args) => execFileSync("ip", ["netns", "exec", name, program, ...args], { encoding: "utf8" }),
    remove: () => deleteNetns(path),
  };
};
