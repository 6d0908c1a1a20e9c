// Records what the clients did and saw, and checks that each register and list behaved like a single object.
import { checkLinearizable } from "#test-cluster/simulators/linearizability/check.ts";
import type { Operation } from "#test-cluster/simulators/linearizability/model.ts";
import {
  type AppendInput,
  type AppendOutput,
  appendModel,
  compareAndSetModel,
  type RegisterInput,
  type RegisterOutput,
} from "#test-cluster/simulators/linearizability/models.ts";
import type { Violate } from "#test-cluster/simulators/raft/log-checks.ts";

/** Far more than a correct history needs. */
const MAX_STEPS = 300_000;

type RecordedCall<I, O> = { readonly id: number; operation: Operation<I, O>; refused: boolean };

export class Histories {
  #moment = 0;
  #applied = new Map<number, { readonly at: number; readonly done: boolean | undefined }>();
  #registers: RecordedCall<RegisterInput, RegisterOutput>[] = [];
  #lists: RecordedCall<AppendInput, AppendOutput>[] = [];

  /**
   * Records a call. `id` is the operation number, 0 for reads. The caller reports the outcome to the returned object,
   * or nothing if it is unknown.
   */
  register(client: number, key: number, id: number, input: RegisterInput): OutcomeRecorder<RegisterOutput> {
    return this.#record(this.#registers, client, `r${key}`, id, input);
  }

  list(client: number, key: number, id: number, input: AppendInput): OutcomeRecorder<AppendOutput> {
    return this.#record(this.#lists, client, `l${key}`, id, input);
  }

  #record<I, O>(to: RecordedCall<I, O>[], client: number, key: string, id: number, input: I): OutcomeRecorder<O> {
    const operation: Operation<I, O> = { client, key, input, invoked: ++this.#moment, outcome: { kind: "unknown" } };
    const asked = { id, operation, refused: false };
    to.push(asked);
    return {
      returned: (output) => {
        asked.operation = { ...operation, outcome: { kind: "returned", at: ++this.#moment, output } };
      },
      refused: () => {
        asked.refused = true;
      },
    };
  }

  get length(): number {
    return this.#registers.length + this.#lists.length;
  }

  /** Call this when the first member applies the operation. `done` is the result of a compare-and-set. */
  applied(id: number, done: boolean | undefined): void {
    this.#applied.set(id, { at: ++this.#moment, done });
  }

  /**
   * Call this when all members agree. Clients don't know how some of their operations ended, but the log does. An
   * operation that no member has applied by then never took effect. Any other took effect at the latest when the first
   * member applied it.
   */
  check(violate: Violate): void {
    const happened = <I, O>(
      all: readonly RecordedCall<I, O>[],
      outputOf: (done: boolean | undefined) => O,
    ): Operation<I, O>[] =>
      all.flatMap(({ id, operation, refused }) => {
        if (refused) return [];
        if (operation.outcome.kind === "returned") return [operation];
        const applied = this.#applied.get(id);
        if (applied === undefined) return [];
        return [{ ...operation, outcome: { kind: "returned", at: applied.at, output: outputOf(applied.done) } }];
      });
    const registers = checkLinearizable(
      compareAndSetModel,
      happened(this.#registers, (done) => done ?? null),
      { maxSteps: MAX_STEPS },
    );
    const lists = checkLinearizable(
      appendModel,
      happened(this.#lists, () => null),
      { maxSteps: MAX_STEPS },
    );
    for (const verdict of [registers, lists]) {
      if (verdict.kind === "violation") violate("client histories are linearizable", verdict.report);
      if (verdict.kind === "undecided") violate("the linearizability check is conclusive", verdict.report);
    }
  }
}

export type OutcomeRecorder<O> = { readonly returned: (output: O) => void; readonly refused: () => void };
