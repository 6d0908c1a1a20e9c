// Why a task has failed or can't run: the codes in its status, and the questions that clients ask about them.

import type { ErrorInfo, TswarmError } from "#base/errors.ts";
import type { Task, TaskStatus } from "#proto/gen/types.ts";
import { infoOfEarlierStatus } from "./earlier-texts.ts";

export type TaskErrorCode =
  /** The program has ended with `exitCode`, which is not 0. */
  | "exited"
  /** The same, after the kernel has killed a process for lack of memory. */
  | "out_of_memory"
  | "unhealthy"
  /** `hook` is its key in stack files, and `index` its position. */
  | "hook_failed"
  | "container_lost"
  | "node_shut_down"
  /** `program` is its name or path, if it is known. */
  | "program_not_found"
  | "program_not_executable"
  /** The image has no user or group with this `name`. */
  | "unknown_user"
  | "unknown_group"
  | "no_address"
  | "no_suitable_node"
  | "node_lost";

export const taskErrorInfo = (code: TaskErrorCode, args: ErrorInfo["args"] = {}): ErrorInfo => ({ code, args });

/** These fields of a status are always written together. Only earlier versions have written a text without a code. */
export type TaskError = { readonly error: string; readonly errorInfo: ErrorInfo | undefined };

export const NO_ERROR: TaskError = { error: "", errorInfo: undefined };

export const taskError = (code: TaskErrorCode, error: string, args?: ErrorInfo["args"]): TaskError => ({
  error,
  errorInfo: taskErrorInfo(code, args),
});

/** As in Docker, the errors of a container that has run begin with this. */
const PREFIX = "task: ";

export const containerError: typeof taskError = (code, text, args) => taskError(code, PREFIX + text, args);

/** The text of an error for places that name the task already. */
export const withoutTaskPrefix = (error = ""): string =>
  error.startsWith(PREFIX) ? error.slice(PREFIX.length) : error;

/** The error of a task whose step has thrown. It has any code of base/errors.ts, unless a more exact one is known. */
export const failedStep = ({ message, code, info }: TswarmError): TaskError => ({
  error: message,
  errorInfo: info ?? { code, args: {} },
});

/** What `status.error` says. */
export const errorInfoOf = (status: Partial<TaskStatus> | undefined): ErrorInfo | undefined =>
  status?.errorInfo ?? infoOfEarlierStatus(status?.error ?? "");

/** What `status.restartReason` says. */
export const restartInfoOf = (status: TaskStatus | undefined): ErrorInfo | undefined =>
  status?.restartInfo ?? infoOfEarlierStatus(status?.restartReason ?? "");

export const isTaskError = (info: ErrorInfo | undefined, code: TaskErrorCode): boolean => info?.code === code;

/** Whether the kernel has killed a process of the container for lack of memory. */
export const isOomKilled = ({ status }: Pick<Task, "status">): boolean =>
  isTaskError(errorInfoOf(status), "out_of_memory");
