// Why a task has failed or can't run: the codes in its status, and the questions that clients ask about them.

import { type CodedText, declareCodes, type ErrorInfo } from "#base/coded-text.ts";
import type { TswarmError } from "#base/errors.ts";
import type { Task, TaskStatus } from "#proto/gen/types.ts";

/** As in Docker, the errors of a container that has run begin with this. */
const PREFIX = "task: ";

export const TASK_ERRORS = {
  exited: `${PREFIX}non-zero exit ({exitCode})`,
  out_of_memory: `${PREFIX}out of memory (exit {exitCode})`,
  interrupted: `${PREFIX}{reason} (exit {exitCode})`,
  unhealthy: `${PREFIX}unhealthy container`,
  not_listening: "it does not listen on {ports} after 2 minutes. If it needs longer, give it a health check",
  hook_failed: `${PREFIX}{hook}[{index}] failed`,
  container_lost: `${PREFIX}the container no longer exists`,
  node_shut_down: `${PREFIX}the node was shut down`,
  stopped_for_backup: `${PREFIX}stopped for a backup`,
  container_removed: "the container was removed",
  program_not_found: "the program {program} does not exist",
  program_not_executable: "the program can't be executed",
  unknown_user: 'the image has no user "{name}"',
  unknown_group: 'the image has no group "{name}"',
  no_address: "the task has no address on a network",
  no_suitable_node: "no suitable node ({reason})",
  node_removed: "its node was removed",
  node_given_up: "its node has been down for a day",
} as const;

export const { coded: taskError, argsOf: taskErrorArgs } = declareCodes(TASK_ERRORS);

/** The error of a task whose step has thrown. It has a code of base/errors.ts, unless a more exact one is known. */
export const failedStep = ({ message, code, info }: TswarmError): CodedText => ({
  text: message,
  info: info ?? { code, args: {} },
});

/** These fields of a status are always written together. */
export const errorFields = (error?: CodedText): Pick<TaskStatus, "error" | "errorInfo"> => ({
  error: error?.text ?? "",
  errorInfo: error?.info,
});

/** The text of an error for places that name the task already. */
export const withoutTaskPrefix = (error = ""): string =>
  error.startsWith(PREFIX) ? error.slice(PREFIX.length) : error;

export const isOutOfMemory = (info: ErrorInfo | undefined): boolean =>
  taskErrorArgs(info, "out_of_memory") !== undefined;

/** The task still runs, but has not begun to listen in time. */
export const isNotListening = ({ status }: Pick<Task, "status">): boolean =>
  taskErrorArgs(status?.errorInfo, "not_listening") !== undefined;

/** Whether the kernel has killed a process of the container for lack of memory. */
export const isOomKilled = ({ status }: Pick<Task, "status">): boolean => isOutOfMemory(status?.errorInfo);

/** Why a service has replaced a task that ended without an error. */
export const PROGRAM_ENDED = "the program has ended with exit code 0. If it should end, use the mode replicated-job";
