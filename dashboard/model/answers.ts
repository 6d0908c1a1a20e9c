// What the page asks for only while somebody looks at it. All else is in the stream of records.
import type { RequestsRecord } from "#diagnosis/records/requests.ts";

/** A line of a task's output. `task` is an id, and `at` is in ms. */
type LogRecord = { readonly task: string; readonly at: number; readonly isStderr: boolean; readonly text: string };

export type Logs = {
  /** The last ones of those that were found. */
  readonly lines: readonly LogRecord[];
  readonly found: number;
  readonly searched: number;
  /** Why lines are missing. */
  readonly warnings: readonly string[];
};

/** A setting in the words of stack files. `before` is empty if it was added, and `after` if it was removed. */
export type SettingChange = Readonly<Record<"field" | "before" | "after", string>> & {
  /** The values were replaced, because they may contain a password. */
  readonly isHidden?: boolean;
};

/** The difference between two versions of a service. */
export type Version = {
  readonly title: string;
  /** Who has made the change. Empty if its event is no longer known. */
  readonly author: string;
  readonly changes: readonly SettingChange[];
  /** The number of further changes. */
  readonly omitted: number;
};

/** A release of a stack. `id` is its number, and `at` is in ms. */
export type ReleaseRow = Readonly<Record<"id" | "status" | "user" | "changes" | "message", string>> & {
  readonly at: number;
};

/** A volume, secret, config or image. */
export type Item = {
  readonly id: string;
  readonly name: string;
  /** Names of the services or tasks that use it. */
  readonly users: readonly string[];
  /** Ids of the nodes that have it. */
  readonly nodes?: readonly string[];
  /** ms */
  readonly createdAt?: number;
  /** ms; the last backup of a volume */
  readonly savedAt?: number;
  readonly bytes?: number;
};

export type Inventory = { readonly items: readonly Item[]; readonly warnings: readonly string[] };

/** The last minute of all routes. */
export type Requests = { readonly routes: readonly RequestsRecord[]; readonly warnings: readonly string[] };
