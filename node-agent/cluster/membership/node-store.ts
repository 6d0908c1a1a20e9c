// The node's state in memory and on disk. A change is saved before it becomes visible. The addresses are written before
// the identity, because a node with an identity is a member and needs its addresses.
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { removeWithCopy, repairFromCopy, writeWithCopy } from "#base/node/copied-file.ts";
import {
  deleteIdentity,
  loadIdentity,
  lockedSubject,
  repairIdentity,
  saveIdentity,
} from "#base/node/identity-files.ts";
import { identityOf } from "#node-agent/cluster/membership/identity.ts";
import { activityError } from "#node-agent/cluster/membership/state/commands.ts";
import {
  type Activity,
  type Addresses,
  type NodeState,
  nonMemberState,
} from "#node-agent/cluster/membership/state/node-state.ts";
import type { AgentConfig } from "#node-agent/config.ts";

export const nodePaths = ({ dataDir, runDir }: Pick<AgentConfig, "dataDir" | "runDir">) => ({
  identityDir: join(dataDir, "identity"),
  addresses: join(dataDir, "node.json"),
  joinAttempt: join(dataDir, "join.json"),
  managerDir: join(dataDir, "manager"),
  /** The initial state of a new cluster, for its first manager. */
  bootstrap: join(dataDir, "manager", "bootstrap.json"),
  managerSocket: join(runDir, "manager.sock"),
});
export type NodePaths = Readonly<ReturnType<typeof nodePaths>>;

export type NodeStore = {
  readonly state: () => NodeState;
  /** Saves and applies a change. If it can't be saved, throws and leaves the state as it was. */
  update(change: Partial<NodeState>): void;
  /**
   * Applies a change even if it can't be saved, and returns the error in that case. For facts that the node can't
   * reject. The next change of the same fields saves them again.
   */
  accept(change: Partial<NodeState>): unknown;
  /**
   * Loads the state of the agent's previous process. Does not call the listeners. Returns the paths of damaged files that
   * were replaced by their copies.
   */
  load(): string[];
  /** Deletes the membership from memory and disk. */
  clear(): void;
  /** Calls `listener` after each change. Returns a function that ends this. */
  onChange(listener: () => void): () => void;
};

const isAddress = (found: unknown): boolean => typeof found === "string" && /^\S+:\d+$/.test(found);

const parseAddresses = (text: string): Addresses => {
  const found = JSON.parse(text) as Addresses | null;
  const managers = Array.isArray(found?.managers) ? found.managers : [undefined];
  if (![found?.advertise, found?.listen, ...managers].every(isAddress)) throw new Error("addresses are missing");
  return found!;
};

/** The node can't find the managers without this file, but everybody who knows their addresses can write it. */
const addressesRemedy = (path: string): string => {
  const example = { advertise: "THIS_HOST:2377", listen: "THIS_HOST:2377", managers: ["MANAGER:2377"] };
  return `Write the addresses of this host and of a manager, and restart the agent: echo '${JSON.stringify(example)}' > ${path}`;
};

export const createNodeStore = (paths: NodePaths): NodeStore => {
  let state = nonMemberState;
  /** The values on disk. */
  let written: Pick<NodeState, "addresses" | "identity" | "unlockKey"> = nonMemberState;
  const listeners = new Set<() => void>();
  const replace = (next: NodeState): void => {
    state = next;
    for (const listener of [...listeners]) listener();
  };

  const write = (change: Partial<NodeState>): void => {
    const { addresses, identity, unlockKey } = { ...state, ...change };
    if (change.addresses && !isDeepStrictEqual(addresses, written.addresses)) {
      writeWithCopy(paths.addresses, JSON.stringify(addresses));
      written = { ...written, addresses };
    }
    if (change.identity && (identity !== written.identity || unlockKey !== written.unlockKey)) {
      saveIdentity(paths.identityDir, change.identity, unlockKey);
      written = { ...written, identity, unlockKey };
    }
  };

  return {
    state: () => state,
    update(change) {
      write(change);
      replace({ ...state, ...change });
    },
    accept(change) {
      let failure: unknown;
      try {
        write(change);
      } catch (error) {
        failure = error;
      }
      replace({ ...state, ...change });
      return failure;
    },
    load() {
      const repaired = [repairIdentity(paths.identityDir)];
      const lockedAs = lockedSubject(paths.identityDir);
      const membership = lockedAs ? undefined : loadIdentity(paths.identityDir);
      if (!lockedAs && !membership) return [];
      if (repairFromCopy(paths.addresses, parseAddresses, addressesRemedy(paths.addresses)))
        repaired.push(paths.addresses);
      const addresses = parseAddresses(readFileSync(paths.addresses, "utf8"));
      state = { ...state, lockedAs, identity: membership && identityOf(membership), addresses };
      written = state;
      return repaired.filter((path) => path !== undefined);
    },
    clear() {
      deleteIdentity(paths.identityDir);
      rmSync(paths.managerDir, { recursive: true, force: true });
      removeWithCopy(paths.addresses);
      written = nonMemberState;
      replace({ ...nonMemberState, activity: state.activity });
    },
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
};

/**
 * Runs a change of the membership. There can be only one at a time: rejects with `conflict` during another one, or if
 * the state does not allow it.
 */
export const runExclusively = async <T>(
  store: NodeStore,
  activity: Activity,
  work: () => Promise<T>,
  force = false,
): Promise<T> => {
  const error = activityError(activity, store.state(), force);
  if (error) throw error;
  store.update({ activity });
  try {
    return await work();
  } finally {
    store.update({ activity: undefined });
  }
};

/**
 * Resolves when `condition` is true. Rejects with `unavailable` after `limitMs`.
 * @param what begins the error message, like "not removed from the quorum"
 */
export const waitForState = (
  store: NodeStore,
  clock: Clock,
  limitMs: number,
  what: string,
  condition: (state: NodeState) => boolean,
): Promise<void> =>
  new Promise((resolve, reject) => {
    const end = (): void => {
      cancel();
      stopListening();
    };
    const check = (): void => {
      if (!condition(store.state())) return;
      end();
      resolve();
    };
    const cancel = clock.after(limitMs, () => {
      end();
      reject(new TswarmError("unavailable", `${what} within ${limitMs / 1000} s`));
    });
    const stopListening = store.onChange(check);
    check();
  });
