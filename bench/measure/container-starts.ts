// Counts the containers that start on the hosts, from the Engine API's events. Polling the tasks while they start would
// use a large part of the CPU time that is being measured.
import { createInterface } from "node:readline";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { engineClient } from "./engine-client.ts";

const FILTERS = JSON.stringify({ type: ["container"], event: ["start"] });
const STALL_MS = 60_000;

/** Resolves when `count` more containers have started, or when none has started for a minute. */
export type NextStarts = (count: number) => Promise<void>;

/** The event streams end with the hosts. */
export const watchContainerStarts = async (hosts: TestCluster): Promise<NextStarts> => {
  let onStart = (): void => {};
  for (const node of hosts.layout.nodes) {
    const input = await engineClient(node).stream(`/events?filters=${encodeURIComponent(FILTERS)}`);
    createInterface({ input })
      .on("line", () => onStart())
      .on("error", () => {});
  }
  return (count) =>
    new Promise((resolve) => {
      const stall = setTimeout(resolve, STALL_MS).unref();
      let missing = count;
      onStart = () => {
        stall.refresh();
        missing--;
        if (missing === 0) resolve();
      };
    });
};
