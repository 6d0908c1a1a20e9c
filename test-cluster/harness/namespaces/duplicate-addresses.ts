// Monitors the addresses of all containers in a cluster. Two containers with the same address at the same time are
// always an error.
import { existsSync, readFileSync } from "node:fs";
import { unlessMissing } from "#base/node/files.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { addressesOf, type LiveContainer, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const SAMPLE_MS = 100;

export type DuplicateAddresses = { readonly samples: number; readonly problems: readonly string[] };

/** The container's addresses; none if it has ended since it was listed. */
const addressesNow = (live: LiveContainer): readonly string[] => {
  try {
    return addressesOf(live);
  } catch (error) {
    if (!existsSync(`/proc/${live.pid}/ns/net`)) return [];
    throw error;
  }
};

/** A text that changes with the container's addresses. Reading it is much cheaper than running `ip`. */
const kernelTables = ({ pid }: LiveContainer): string =>
  ["fib_trie", "if_inet6"]
    .map((name) => unlessMissing(() => readFileSync(`/proc/${pid}/net/${name}`, "utf8"), ["ENOENT", "ESRCH", "EINVAL"]))
    .join();

/** Starts monitoring. The returned function stops it and resolves to the result. */
export const watchAddresses = (cluster: TestCluster): (() => Promise<DuplicateAddresses>) => {
  const problems = new Set<string>();
  let samples = 0;
  let isStopped = false;
  const known = new Map<string, { readonly tables: string; readonly addresses: readonly string[] }>();
  const currentAddresses = (live: LiveContainer): readonly string[] => {
    const key = `${live.pid} ${live.startedAt}`;
    const tables = kernelTables(live);
    if (known.get(key)?.tables !== tables) known.set(key, { tables, addresses: addressesNow(live) });
    return known.get(key)!.addresses;
  };
  const takeSample = (): void => {
    const users = new Map<string, string>();
    for (const live of liveContainers(cluster))
      for (const address of currentAddresses(live)) {
        const user = `${live.taskId} on ${live.node}`;
        const other = users.get(address);
        if (other !== undefined) problems.add(`${address}: ${other} and ${user}`);
        users.set(address, user);
      }
    samples++;
  };
  const watch = async (): Promise<void> => {
    for (; !isStopped; await sleep(SAMPLE_MS)) takeSample();
  };
  const watching = watch();
  return async () => {
    isStopped = true;
    await watching;
    return { samples, problems: [...problems] };
  };
};
