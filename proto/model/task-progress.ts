// What a task that starts is busy with, in words.

import { type CommandResult, type ImageTransfer, type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded, isUnhealthy, observed, waitsForHealth } from "./task.ts";

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

/** All layers have arrived. */
export const isUnpacking = (transfer: ImageTransfer | undefined): boolean =>
  transfer !== undefined && transfer.totalBytes > 0 && transfer.receivedBytes >= transfer.totalBytes;

/** "pulling web:1 from registry.example.com: 12.0 MB of 200.0 MB" */
const transferText = (transfer: ImageTransfer): string => {
  const { image, source, fromNode, receivedBytes, totalBytes } = transfer;
  const node = source === "" ? "another node" : `node ${source}`;
  const origin = `${image} from ${fromNode ? node : source}`;
  if (totalBytes === 0) return `pulling ${origin}: ${megabytes(receivedBytes)}`;
  if (isUnpacking(transfer)) return `unpacking ${origin}`;
  return `pulling ${origin}: ${megabytes(receivedBytes)} of ${megabytes(totalBytes)}`;
};

/** The output of a health check in one line, or else its exit code. */
export const checkText = ({ output, exitCode }: CommandResult): string =>
  output.trim().replace(/\s+/g, " ") || `exit code ${exitCode}`;

/** The last check that was reported, if it has failed and the task has not ended. */
export const failedCheck = (task: Pick<Task, "status">): CommandResult | undefined => {
  const health = task.status?.health;
  return health?.failingSince === undefined || hasEnded(task) ? undefined : health.results.at(-1);
};

/** The transfer of the task's image, or the failing health check that keeps it from serving. Undefined if there is neither. */
export const progressOf = (task: Pick<Task, "status" | "spec">): string | undefined => {
  if (observed(task) >= TaskState.TASK_RUNNING && !(isUnhealthy(task) && waitsForHealth(task))) return undefined;
  if (task.status?.transfer !== undefined) return transferText(task.status.transfer);
  const failed = failedCheck(task);
  return failed && `the health check fails: ${checkText(failed)}`;
};
