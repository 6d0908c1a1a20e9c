// Sends the probes of cells, with one process for each place, and compares the results with the grid.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { scaleTimeout } from "#test-cluster/harness/namespaces/cluster.ts";
import type { Result } from "#test-cluster/release/hosts/client.ts";
import type { Cell } from "#test-cluster/release/hosts/grid.ts";
import { runAt, scriptCommand } from "#test-cluster/release/hosts/outside.ts";

/** The cells whose result is wrong, each with a line that describes it. */
export type Failures = ReadonlyMap<Cell, string>;

const CLIENT = scriptCommand("client.ts");
/** A service is reported as running before all nodes know its task. So an open cell gets several attempts. */
const OPEN_WAITS_MS = [1500, 3000, 6000];
const CLOSED_WAIT_MS = 1500;

const byPlace = (cells: readonly Cell[]): Cell[][] => [
  ...Map.groupBy(cells, ({ from }) => from.enter().join(" ")).values(),
];
const probesOf = (cells: readonly Cell[]): string => JSON.stringify(cells.map(({ probe }) => probe));

const isRight = ({ answer }: Cell, result: Result): boolean =>
  "answer" in result ? answer !== undefined && `${result.answer} `.startsWith(`${answer} `) : answer === undefined;

const failuresOf = (cells: readonly Cell[], output: string): [Cell, string][] => {
  const results: Result[] = JSON.parse(output);
  return cells.flatMap((cell, i) => {
    const result = results[i]!;
    if (isRight(cell, result)) return [];
    const { protocol, family, target, port } = cell.probe;
    const found = "answer" in result ? `answered "${result.answer}"` : result.error;
    return [[cell, `${cell.from.name} to ${cell.to} (${protocol}${family} ${target} port ${port}): ${found}`]];
  });
};

const ask = async (cells: readonly Cell[], waitMs: number): Promise<Failures> => {
  const failures = byPlace(cells).map(async (group) =>
    failuresOf(group, await runAt(group[0]!.from, ...CLIENT, "ask", String(scaleTimeout(waitMs)), probesOf(group))),
  );
  return new Map((await Promise.all(failures)).flat());
};

/** Closed cells are probed last, when their servers are known to answer. They get one attempt. */
export const probeCells = async (cells: readonly Cell[]): Promise<Failures> => {
  let waiting = cells.filter(({ answer }) => answer !== undefined);
  let failures: Failures = new Map();
  for (const waitMs of OPEN_WAITS_MS) {
    failures = await ask(waiting, waitMs);
    waiting = [...failures.keys()];
  }
  const closed = cells.filter(({ answer }) => answer === undefined);
  return new Map([...failures, ...(await ask(closed, CLOSED_WAIT_MS))]);
};

/** Keeps a busy connection for each cell while `action` runs. No request may fail. */
export const holdConnections = async (cells: readonly Cell[], action: () => Promise<void>): Promise<Failures> => {
  const clients = byPlace(cells).map((group) => {
    const [program, ...args] = group[0]!.from.enter(...CLIENT, "hold", probesOf(group));
    const child = spawn(program!, args);
    const isOpen = once(child.stdout, "readable");
    return { group, child, isOpen, errors: text(child.stderr) };
  });
  try {
    await Promise.all(clients.map(({ isOpen }) => isOpen));
    await action();
  } finally {
    for (const { child } of clients) child.stdin.on("error", () => {}).end();
  }
  const failures = clients.map(async ({ group, child, errors }) => {
    const output = await text(child.stdout);
    if (output.trim() === "") throw new Error(`${group[0]!.from.name} could not connect: ${await errors}`);
    return failuresOf(group, output);
  });
  return new Map((await Promise.all(failures)).flat());
};
