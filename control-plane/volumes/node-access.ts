// What a node gets to open the repository. The password also opens the saved state, so only managers get it.

import { TswarmError } from "#base/errors.ts";
import type { Repository } from "#base/restic-repository.ts";
import { sameData } from "#base/same-data.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { isManager } from "#proto/model/node.ts";
import { argsOf } from "#proto/model/reasons.ts";

export type NodeAccess = {
  /** Throws if the workers' key is missing and can't be made. */
  forWorkers(): Promise<Repository>;
  /** Runs a request to a node with what that node may get. Throws like `forWorkers`. */
  use<T>(nodeId: string, request: (repository: Repository) => Promise<T>): Promise<T>;
};

type Known = { readonly own: Repository; readonly workers: Promise<Repository> };

/** All jobs share one call of `ensureKey`, until the settings change or the key fails. */
export const createNodeAccess = (
  state: ReadTx,
  ensureKey: (own: Repository, clusterId: string) => Promise<Repository>,
): NodeAccess => {
  let known: Known | undefined;
  const forget = (workers: Promise<Repository>): void => {
    if (known?.workers === workers) known = undefined;
  };
  const forWorkers = (): Promise<Repository> => {
    const own = repositoryOf(state);
    if (known !== undefined && sameData(known.own, own)) return known.workers;
    const workers = ensureKey(own, state.cluster()!.id);
    workers.catch(() => forget(workers));
    known = { own, workers };
    return workers;
  };
  return {
    forWorkers,
    async use(nodeId, request) {
      const node = state.get("node", nodeId);
      if (node !== undefined && isManager(node)) return request(repositoryOf(state));
      const workers = forWorkers();
      const repository = await workers;
      return request(repository).catch((error) => {
        const { info, message } = TswarmError.from(error);
        if (!argsOf(info, "repository_password")) throw error;
        // Somebody has removed the key. The next attempt adds it again.
        forget(workers);
        throw new TswarmError("unavailable", `the workers' key does not open the repository on this node: ${message}`);
      });
    },
  };
};
