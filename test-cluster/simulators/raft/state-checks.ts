// Checks the properties that users rely on: all members apply the same entries, acknowledged operations persist,
// rejected ones never take effect, and a read barrier covers everything acknowledged before the read.

import { operationOf } from "#test-cluster/simulators/raft/commands.ts";
import type { Violate } from "#test-cluster/simulators/raft/log-checks.ts";
import type { MemberInstance } from "#test-cluster/simulators/raft/member.ts";
import type { StateWatch } from "#test-cluster/simulators/raft/sim-state.ts";

type State = {
  readonly previous: number;
  readonly term: number;
  readonly operation: number;
  readonly hash: number;
  readonly by: string;
};

export class StateChecks implements StateWatch {
  acknowledged = 0;
  lastAcknowledged = 0;
  #violate: Violate;
  #states = new Map<number, State>();
  #indexOf = new Map<number, number>();
  #refused = new Set<number>();

  #onFirst: (operation: number, done: boolean | undefined) => void;

  /** Calls `onFirst` when the first member applies an operation. `done` is the result of a compare-and-set. */
  constructor(violate: Violate, onFirst: (operation: number, done: boolean | undefined) => void) {
    this.#violate = violate;
    this.#onFirst = onFirst;
  }

  applied: StateWatch["applied"] = (who, { index, term, data }, previous, hash, done) => {
    const known = this.#states.get(index);
    const operation = operationOf(data);
    if (known === undefined) {
      this.#states.set(index, { previous, term, operation, hash, by: who });
      this.#firstApplied(index, operation, who);
      this.#onFirst(operation, done);
    } else if (known.hash !== hash || known.term !== term || known.previous !== previous) {
      const first = `${known.by} operation ${known.operation} of term ${known.term} after ${known.previous}`;
      const second = `${who} operation ${operation} of term ${term} after ${previous}`;
      this.#violate("state machine safety", `index ${index}: ${first}; ${second}`);
    }
  };

  #firstApplied(index: number, operation: number, who: string): void {
    const before = this.#indexOf.get(operation);
    if (before !== undefined)
      this.#violate(
        "operations are applied once",
        `operation ${operation} was applied at ${before} and ${index} (${who})`,
      );
    this.#indexOf.set(operation, index);
    if (this.#refused.has(operation))
      this.#violate("refused operations are never applied", `operation ${operation} at ${index}`);
  }

  restored: StateWatch["restored"] = (who, snapshotIndex, index, hash) => {
    const known = index === 0 ? { hash: 0 } : this.#states.get(index);
    if (known?.hash !== hash)
      this.#violate("state machine safety", `${who} restored a state for index ${index} that no member had`);
    for (let between = index + 1; between <= snapshotIndex; between++) {
      if (!this.#states.has(between)) continue;
      this.#violate(
        "state machine safety",
        `${who}: the snapshot of index ${snapshotIndex} ends at ${index} and lacks ${between}`,
      );
    }
  };

  acknowledge(operation: number, index: number): void {
    this.acknowledged++;
    this.lastAcknowledged = Math.max(this.lastAcknowledged, index);
    const state = this.#states.get(index);
    if (state?.operation === operation) return;
    this.#violate(
      "acknowledged operations are applied",
      `operation ${operation} at ${index}: operation ${state?.operation} was applied there`,
    );
  }

  refuse(operation: number): void {
    this.#refused.add(operation);
    if (this.#indexOf.has(operation)) this.#violate("refused operations are never applied", `operation ${operation}`);
  }

  /** Call this when a member has passed a read barrier. `index` was the last acknowledged index when the read began. */
  passedBarrier(instance: MemberInstance, index: number): void {
    if (instance.state.index >= index) return;
    this.#violate(
      "reads are not stale",
      `${instance.name} passed a read barrier at index ${instance.state.index}, but ${index} was acknowledged before`,
    );
  }
}
