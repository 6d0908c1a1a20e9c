// Models of the objects that test clients use: a register with compare-and-set, and an append-only list.
import type { Behaviour, Model, Operation } from "#test-cluster/simulators/linearizability/model.ts";

export type Value = string | number | null;
export type RegisterInput =
  | { readonly op: "read" }
  | { readonly op: "write"; readonly value: Value }
  /** Returns whether the value was `from` and has been replaced. */
  | { readonly op: "cas"; readonly from: Value; readonly to: Value };
/** The value for a read, success for a compare-and-set, null for a write. */
export type RegisterOutput = Value | boolean;

const outputOf = <O>({ outcome }: Operation<unknown, O>): O | undefined =>
  outcome.kind === "returned" ? outcome.output : undefined;

/** Numbers values in order of appearance. */
const numbering = () => {
  const known = new Map<unknown, number>();
  return (value: unknown): number => {
    const number = known.get(value);
    if (number !== undefined) return number;
    known.set(value, known.size);
    return known.size - 1;
  };
};

/**
 * A state is twice the number of the value, plus 1 if the last change has an unknown outcome.
 *
 * A write directly after such a change is not allowed: nobody saw the change, so the same history without it is valid
 * too. This keeps the search from trying many unknown outcomes in every order. For the same reason a change is
 * invisible if nobody saw its value. A failed compare-and-set counts as seeing every value except its `from`.
 */
const registerBehaviour = (
  history: readonly Operation<RegisterInput, RegisterOutput>[],
): Behaviour<RegisterInput, RegisterOutput> => {
  const numberOf = numbering();
  const seen = new Set<unknown>();
  let refusals = 0;
  for (const operation of history) {
    const { input } = operation;
    const output = outputOf(operation);
    if (input.op === "read") seen.add(output);
    if (input.op === "cas" && output !== false) seen.add(input.from);
    if (input.op === "cas" && output === false) refusals++;
  }
  return {
    initial: 2 * numberOf(null),
    isInvisible: ({ input, outcome }) => {
      if (outcome.kind === "returned") return false;
      if (input.op === "read") return true;
      return refusals === 0 && !seen.has(input.op === "write" ? input.value : input.to);
    },
    step: (state, operation) => {
      const value = state >> 1;
      const { input, outcome } = operation;
      const open = outcome.kind === "unknown" ? 1 : 0;
      switch (input.op) {
        case "read":
          return numberOf(outputOf(operation)) === value ? 2 * value : -1;
        case "write":
          return (state & 1) === 1 ? -1 : 2 * numberOf(input.value) + open;
        case "cas": {
          const done = numberOf(input.from) === value;
          if (open === 1) return done ? 2 * numberOf(input.to) + 1 : -1;
          if (done !== outputOf(operation)) return -1;
          return done ? 2 * numberOf(input.to) : 2 * value;
        }
      }
    },
  };
};

const shown = (value: unknown): string => (value === null ? "nothing" : JSON.stringify(value));

const describeRegister = (operation: Operation<RegisterInput, RegisterOutput>): string => {
  const { input, outcome } = operation;
  const output = outputOf(operation);
  const unknown = outcome.kind === "unknown" ? " → unknown" : "";
  if (input.op === "read") return `read${unknown || ` → ${shown(output)}`}`;
  if (input.op === "write") return `write ${shown(input.value)}${unknown}`;
  return `cas ${shown(input.from)} to ${shown(input.to)}${unknown || (output === true ? " → done" : " → refused")}`;
};

/** Initially null. */
export const compareAndSetModel: Model<RegisterInput, RegisterOutput> = {
  name: "register with compare-and-set",
  behaviour: registerBehaviour,
  describe: describeRegister,
};

type PlainInput = Extract<RegisterInput, { readonly op: "read" | "write" }>;
/** Initially null. */
export const registerModel: Model<PlainInput, Value> = {
  name: "register",
  behaviour: registerBehaviour as (history: readonly Operation<PlainInput, Value>[]) => Behaviour<PlainInput, Value>,
  describe: describeRegister as (operation: Operation<PlainInput, Value>) => string,
};

export type AppendInput = { readonly op: "read" } | { readonly op: "append"; readonly value: string | number };
/** The whole list for a read, null for an append. */
export type AppendOutput = readonly (string | number)[] | null;

const listOf = (operation: Operation<AppendInput, AppendOutput>): readonly (string | number)[] =>
  outputOf(operation) ?? [];

/**
 * The list only grows, so every list that was read must be a prefix of the longest one, which also gives the order of
 * the appends. A state is the length of the list. The order of appends beyond the longest read list does not matter,
 * because nobody read them.
 */
const appendBehaviour = (history: readonly Operation<AppendInput, AppendOutput>[]) => {
  let longest: readonly (string | number)[] = [];
  for (const operation of history) {
    const list = operation.input.op === "read" ? listOf(operation) : [];
    if (list.length > longest.length) longest = list;
  }
  const seen = new Set(longest);
  const behaviour: Behaviour<AppendInput, AppendOutput> = {
    initial: 0,
    isInvisible: ({ input, outcome }) => outcome.kind === "unknown" && (input.op === "read" || !seen.has(input.value)),
    step: (length, operation) => {
      const { input } = operation;
      if (input.op === "append") {
        if (length < longest.length) return longest[length] === input.value ? length + 1 : -1;
        return longest.length + 1;
      }
      const list = listOf(operation);
      return list.length === length && list.every((value, i) => value === longest[i]) ? length : -1;
    },
  };
  return behaviour;
};

/** Initially empty. */
export const appendModel: Model<AppendInput, AppendOutput> = {
  name: "list",
  behaviour: appendBehaviour,
  describe: (operation) => {
    const { input, outcome } = operation;
    const what = input.op === "read" ? "read" : `append ${shown(input.value)}`;
    if (outcome.kind === "unknown") return `${what} → unknown`;
    return input.op === "read" ? `${what} → [${listOf(operation).join(" ")}]` : what;
  },
};
