// A deliberately simple linearizability checker that tries every order. The tests compare the real checker with it.
import type { Operation } from "#test-cluster/simulators/linearizability/model.ts";

/** Applies an operation to a state. Returns the new state and the output. */
export type Apply<S, I, O> = (state: S, input: I) => { readonly state: S; readonly output: O };

const returnOf = ({ outcome }: Operation<unknown, unknown>): number =>
  outcome.kind === "returned" ? outcome.at : Number.POSITIVE_INFINITY;

/** Takes exponential time: use it for up to about eight operations on one key. */
export const linearizableByBruteForce = <S, I, O>(
  initial: S,
  apply: Apply<S, I, O>,
  history: readonly Operation<I, O>[],
): boolean => {
  const tryFrom = (state: S, rest: readonly Operation<I, O>[]): boolean => {
    if (rest.every(({ outcome }) => outcome.kind === "unknown")) return true;
    return rest.some((operation) => {
      const others = rest.filter((other) => other !== operation);
      if (others.some((other) => returnOf(other) < operation.invoked)) return false;
      const { state: after, output } = apply(state, operation.input);
      const { outcome } = operation;
      const agrees = outcome.kind === "unknown" || JSON.stringify(outcome.output) === JSON.stringify(output);
      return agrees && tryFrom(after, others);
    });
  };
  return tryFrom(initial, history);
};
