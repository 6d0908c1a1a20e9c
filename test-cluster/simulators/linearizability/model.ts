// The input of the linearizability checker: a history of operations, and a model of the object they used.

/**
 * One call of a client. All times must come from the same clock; a counter of events is enough. The outcome is unknown
 * after a timeout or a lost connection: the call may have taken effect at any time after `invoked`, or never. Leave out
 * calls that certainly had no effect.
 */
export type Operation<I, O> = {
  readonly client: string | number;
  readonly key: string;
  readonly input: I;
  readonly invoked: number;
  readonly outcome:
    | { readonly kind: "returned"; readonly at: number; readonly output: O }
    | { readonly kind: "unknown" };
};

/**
 * How an object behaves, for the history of one key. States are numbers so that the search can compare them cheaply.
 */
export type Behaviour<I, O> = {
  readonly initial: number;
  /**
   * Whether the operation has an unknown outcome and no effect that another operation has seen. The search skips these.
   */
  isInvisible(operation: Operation<I, O>): boolean;
  /** The state after the operation, or -1 if the operation can't have this outcome in `state`. */
  step(state: number, operation: Operation<I, O>): number;
};

export type Model<I, O> = {
  readonly name: string;
  behaviour(history: readonly Operation<I, O>[]): Behaviour<I, O>;
  /** Text for reports, such as `write 3` or `read → 3`. */
  describe(operation: Operation<I, O>): string;
};
