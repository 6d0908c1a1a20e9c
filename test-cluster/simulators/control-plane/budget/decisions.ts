// What the leader knew when it decided on a command. Its loop plans while other commands are in flight, so it can't know of
// everything that precedes its own command in the log.

import type { StateEvent, Tables } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Commit } from "#test-cluster/simulators/control-plane/reference.ts";

const TABLES = ["node", "service", "task"] as const;
type Table = (typeof TABLES)[number];

export type Decision = {
  /** Of the last command that the leader had applied. */
  readonly index: number;
  /** By the leader's clock (ms). */
  readonly time: number;
  /** What the command has changed. */
  readonly events: readonly StateEvent[];
  /** The object as the leader saw it. */
  get<T extends Table>(table: T, id: string): Tables[T] | undefined;
};

type Version = { readonly index: number; readonly object: unknown };

export class Decisions {
  /** By the id of the command. */
  readonly #indexes = new Map<string, number>();
  readonly #versions = new Map<string, Version[]>();

  /** Wraps the state for the leader loop, which takes one context for each pass. Other writers get no allowance. */
  observe(replicated: ReplicatedState): ReplicatedState {
    let index = 0;
    return {
      ...replicated,
      context: () => {
        index = replicated.state.index;
        return replicated.context();
      },
      propose: (command) => {
        this.#indexes.set(command.id, index);
        return replicated.propose(command);
      },
    };
  }

  /** Must be called for each commit. */
  committed({ command, batch }: Commit): Decision {
    for (const { table, action, object } of batch.events) {
      if (!TABLES.includes(table as Table)) continue;
      const key = `${table}/${object.id}`;
      const versions = this.#versions.get(key) ?? [];
      versions.push({ index: batch.index, object: action === "remove" ? undefined : object });
      this.#versions.set(key, versions);
    }
    const index = this.#indexes.get(command.id) ?? batch.index - 1;
    const get = <T extends Table>(table: T, id: string): Tables[T] | undefined =>
      this.#versions.get(`${table}/${id}`)?.findLast((version) => version.index <= index)?.object as Tables[T];
    return { index, time: command.time, events: batch.events, get };
  }
}
