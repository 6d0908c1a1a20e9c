// Checks whether a history of client operations is linearizable: whether each operation can have taken effect at a
// single moment between its call and its return. Each key is checked separately, because linearizability is a local
// property (Herlihy and Wing, "Linearizability: a correctness condition for concurrent objects", 1990).
import type { Model, Operation } from "#test-cluster/simulators/linearizability/model.ts";
import { type SearchResult, search } from "#test-cluster/simulators/linearizability/search.ts";

export type Verdict<I, O> =
  | { readonly kind: "ok"; readonly steps: number }
  /**
   * `history` is a small part of the key's history that already violates linearizability; `report` shows it as text.
   */
  | {
      readonly kind: "violation";
      readonly key: string;
      readonly history: readonly Operation<I, O>[];
      readonly report: string;
    }
  /** `maxSteps` was too small. Treat it as a failed test: there are too many clients or unknown outcomes on one key. */
  | { readonly kind: "undecided"; readonly key: string; readonly report: string };

export type CheckOptions = {
  /** How many steps the search may take for each key. Default: 5 million, which takes a few seconds. */
  readonly maxSteps?: number;
};

const MAX_STEPS = 5_000_000;

/** Checks every key of the history. If several keys fail, the one with the shortest history is reported. */
export const checkLinearizable = <I, O>(
  model: Model<I, O>,
  history: readonly Operation<I, O>[],
  { maxSteps = MAX_STEPS }: CheckOptions = {},
): Verdict<I, O> => {
  const byKey = Map.groupBy(history, (operation) => operation.key);
  const shortestFirst = [...byKey].sort(([, a], [, b]) => a.length - b.length);
  let steps = 0;
  let undecided: Verdict<I, O> | null = null;
  for (const [key, operations] of shortestFirst) {
    const result = searchKey(model, operations, maxSteps);
    steps += result.steps;
    if (result.kind === "violation") return explain(model, key, operations, maxSteps);
    if (result.kind === "undecided") {
      const report = `key ${key}: undecided after ${maxSteps} steps over ${operations.length} operations`;
      undecided ??= { kind: "undecided", key, report };
    }
  }
  return undecided ?? { kind: "ok", steps };
};

const visibleOf = <I, O>(model: Model<I, O>, operations: readonly Operation<I, O>[]) => {
  const behaviour = model.behaviour(operations);
  return { behaviour, visible: operations.filter((operation) => !behaviour.isInvisible(operation)) };
};

const searchKey = <I, O>(
  model: Model<I, O>,
  operations: readonly Operation<I, O>[],
  maxSteps: number,
): SearchResult => {
  const { behaviour, visible } = visibleOf(model, operations);
  return search(visible, behaviour, maxSteps);
};

const explain = <I, O>(
  model: Model<I, O>,
  key: string,
  operations: readonly Operation<I, O>[],
  maxSteps: number,
): Verdict<I, O> => {
  const fails = (part: readonly Operation<I, O>[]) => searchKey(model, part, maxSteps).kind === "violation";
  const history = withoutNeedlessReads(shortestBeginning(operations, fails), fails);
  return { kind: "violation", key, history, report: reportOf(model, key, operations.length, history, maxSteps) };
};

/**
 * The history up to the first return that makes it fail. Operations that returned later get an unknown outcome;
 * operations that were called later are left out.
 */
const shortestBeginning = <I, O>(
  operations: readonly Operation<I, O>[],
  fails: (part: readonly Operation<I, O>[]) => boolean,
): Operation<I, O>[] => {
  const ends = operations.flatMap(({ outcome }) => (outcome.kind === "returned" ? [outcome.at] : []));
  ends.sort((a, b) => a - b);
  const until = (end: number): Operation<I, O>[] =>
    operations
      .filter((operation) => operation.invoked <= end)
      .map((operation) =>
        operation.outcome.kind === "returned" && operation.outcome.at > end
          ? { ...operation, outcome: { kind: "unknown" } }
          : operation,
      );
  let low = 0;
  let high = ends.length - 1;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (fails(until(ends[middle]!))) high = middle;
    else low = middle + 1;
  }
  return until(ends[low]!);
};

/**
 * Removes the reads that the failure does not depend on. Writes stay: if one were missing, a read of its value would
 * fail for that reason alone.
 */
const withoutNeedlessReads = <I, O>(
  operations: readonly Operation<I, O>[],
  fails: (part: readonly Operation<I, O>[]) => boolean,
): readonly Operation<I, O>[] => {
  let rest = operations;
  for (const operation of operations) {
    if ((operation.input as { op?: unknown }).op !== "read") continue;
    const without = rest.filter((other) => other !== operation);
    if (fails(without)) rest = without;
  }
  return rest;
};

const reportOf = <I, O>(
  model: Model<I, O>,
  key: string,
  total: number,
  history: readonly Operation<I, O>[],
  maxSteps: number,
): string => {
  const { behaviour, visible } = visibleOf(model, history);
  const rows = [...visible].sort((a, b) => a.invoked - b.invoked).map((operation) => row(model, operation));
  const result = search(visible, behaviour, maxSteps);
  const lines = [
    `${model.name} ${key}: no order explains these ${visible.length} of its ${total} operations`,
    ...table([["client", "called", "returned", "operation"], ...rows]),
  ];
  if (result.kind === "violation") {
    const describeAll = (indexes: readonly number[]) => indexes.map((i) => model.describe(visible[i]!)).join(", ");
    const omitted = result.longest.length > 12 ? "… " : "";
    lines.push(`longest valid order: ${omitted}${describeAll(result.longest.slice(-12))}`);
    lines.push(`none of these can come next: ${describeAll(result.stuck)}`);
  }
  return lines.join("\n");
};

const row = <I, O>(model: Model<I, O>, operation: Operation<I, O>): string[] => {
  const { client, invoked, outcome } = operation;
  const returned = outcome.kind === "returned" ? String(outcome.at) : "?";
  return [String(client), String(invoked), returned, model.describe(operation)];
};

const table = (rows: readonly (readonly string[])[]): string[] => {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((cells) => cells[column]!.length)));
  return rows.map(
    (cells) =>
      `  ${cells
        .map((cell, i) => cell.padEnd(widths[i]!))
        .join("  ")
        .trimEnd()}`,
  );
};
