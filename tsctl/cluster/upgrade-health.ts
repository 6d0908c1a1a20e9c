// Reads the state of a cluster during an upgrade, and waits until it is healthy.

import { firstOf, type Issue, issueText, TswarmError } from "#base/errors.ts";
import { retried } from "#client/retry.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { ClusterState, Workload } from "#tsctl/cluster/upgrade-plan.ts";

/** The status of the quorum can't be watched, and any connection may end with the next restart. */
const POLL_MS = 500;
const ANSWER_MS = 15_000;

/** Options for a call that must not hang. */
export const limited = (): { readonly signal: AbortSignal } => ({ signal: AbortSignal.timeout(ANSWER_MS) });

export const readState = async (cli: Cli): Promise<ClusterState> => {
  const quorum = await (await cli.quorum()).status({}, limited());
  if (quorum.reachableVoters < quorum.needed)
    throw new TswarmError("unavailable", "the cluster has no quorum. See `tsctl cluster status`.");
  const { nodes } = await (await cli.control()).listNodes({ filters: [] }, limited());
  return { nodes: nodes.map(({ node }) => node!), quorum };
};

export const readWorkload = (cli: Cli, nodeId: string): Promise<Workload> =>
  retried(cli, async () => {
    const control = await cli.control();
    const { node } = await control.getNode({ ref: nodeId }, limited());
    const { tasks } = await control.listTasks({ filters: [{ key: "node", values: [nodeId] }] }, limited());
    return { node: node!.node!, tasks };
  });

/** Turns an operational error into an issue. */
export const asIssue = (field: string, error: unknown, remedy: string): Issue => {
  if (!(error instanceof TswarmError)) throw error;
  return { field, reason: error.message.replace(/\.$/, ""), remedy };
};

/** Throws an error that lists the issues, if there are any. */
export const stopFor = (issues: readonly Issue[], message: string): void => {
  const lines = firstOf(issues.map(issueText), "more");
  if (issues.length > 0) throw new TswarmError("conflict", [message, ...lines].join("\n  "), { issues });
};

export type HealthWait = {
  readonly timeoutMs: number;
  /** How long there must be no issue. It does not count for the timeout. */
  readonly monitorMs: number;
  /** What the error says after the timeout, above the issues. */
  readonly failure: string;
  /** Asks a host directly. If it has a problem, that may be the reason why the cluster does not answer. */
  readonly hostIssues?: () => Promise<Issue[]>;
};

/** Waits until `issuesOf` finds nothing, and returns that state. Rejects with `cancelled` at Ctrl-C. */
export const awaitHealth = async (
  cli: Cli,
  { timeoutMs, monitorMs, failure, hostIssues }: HealthWait,
  issuesOf: (state: ClusterState) => Issue[],
): Promise<ClusterState> => {
  const examine = async (): Promise<{ readonly issues: Issue[]; readonly state?: ClusterState }> => {
    const issues = (await hostIssues?.()) ?? [];
    if (issues.length > 0) return { issues };
    try {
      const state = await readState(cli);
      return { issues: issuesOf(state), state };
    } catch (error) {
      return { issues: [asIssue("cluster", error, "To ask another manager, use --host")] };
    }
  };
  const began = cli.monotonic();
  let healthySince: number | undefined;
  for (;;) {
    const { issues, state } = await examine();
    if (cli.interrupt().aborted) throw new TswarmError("cancelled", "interrupted");
    const now = cli.monotonic();
    healthySince = issues.length === 0 ? (healthySince ?? now) : undefined;
    if (healthySince !== undefined && now - healthySince >= monitorMs) return state!;
    if (now - began >= timeoutMs) stopFor(issues, failure);
    await cli.sleep(POLL_MS, cli.interrupt());
  }
};
