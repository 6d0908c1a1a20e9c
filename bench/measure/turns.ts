// Lets network paths take turns on one CPU (interleaved-traffic.py), which gives steady ratios on a busy machine too.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { mediansOfParts, printFigures } from "./figures.ts";

/** `client` and `server` are paths of namespaces. The client connects to `address` and `port`, and the server listens on `target`. */
export type TrafficPath = Readonly<
  Record<"name" | "client" | "server" | "address", string> & Record<"port" | "target", number>
>;

/** What happened in a second, by path and round. */
type Rates = Readonly<Record<"bits" | "connections" | "requests", readonly (readonly number[])[]>>;

export const ratesInTurns = async (rounds: number, paths: readonly TrafficPath[]): Promise<Rates> => {
  const args = [`${import.meta.dirname}/interleaved-traffic.py`, `${rounds}`, "0", JSON.stringify(paths)];
  const { stdout } = await promisify(execFile)("python3", args, { timeout: 600_000 });
  return JSON.parse(stdout);
};

/** Compares each path with the first, round by round. */
export const compareInTurns = async (rounds: number, paths: readonly TrafficPath[]): Promise<void> => {
  const rates = await ratesInTurns(rounds, paths);
  for (const [what, [base, ...others]] of Object.entries(rates)) {
    console.log(`== ${what} a second, in turns`);
    const [scale, unit] = what === "bits" ? [1e9, "Gbit/s"] : [1e3, "/ms"];
    printFigures(paths[0]!.name, mediansOfParts(base!.map((rate) => rate / scale)), unit);
    for (const [i, own] of others.entries())
      printFigures(paths[i + 1]!.name, mediansOfParts(own.map((rate, round) => rate / base![round]!)), "×", 3);
  }
};
