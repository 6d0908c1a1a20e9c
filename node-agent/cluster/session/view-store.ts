// The node view in memory and on disk. Changes are saved with a short delay, and may get lost: a restarted agent takes its
// tasks from their records, and the next session begins with a complete view. Only new networks and changed policies are saved before
// the agent acts on them, because the records describe neither. If the disk is full, the view is saved later. Until then a spare
// file in the run folder, which is in memory, keeps a restarted agent from enforcing older policies.
import { statSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import { removeReplacedFile } from "#base/node/replaced-file.ts";
import {
  applyAssignments,
  emptyView,
  loadView,
  saveView,
  unknownView,
  type View,
} from "#node-agent/cluster/session/view.ts";
import type { Assignments } from "#proto/gen/dispatcher.ts";

/** The delay for changes that may get lost. It combines a burst of assignments into one write. */
const SAVE_VIEW_MS = 1_000;
/** The delay after a failed write, such as on a full disk. */
const RETRY_MS = 5_000;

export const viewPath = (dataDir: string): string => join(dataDir, "view.bin");
export const spareViewPath = (runDir: string): string => join(runDir, "unsaved-view.bin");

const writtenAt = (path: string): number | undefined => attempt(() => statSync(path).mtimeMs);

/** The file to load. A spare one is outdated if the agent has ended before it could remove it. */
export const newestViewPath = (path: string, sparePath: string): string => {
  const spareAt = writtenAt(sparePath);
  return spareAt !== undefined && spareAt >= (writtenAt(path) ?? 0) ? sparePath : path;
};

export type ViewStore = {
  readonly current: () => View;
  /** Applies a message and returns the new view. Throws like `applyAssignments`. */
  apply(message: Assignments): View;
  /** Replaces the loaded view in memory, until the first message. */
  correct(corrected: View): void;
  /** Saves changes that were delayed. */
  flush(): void;
  /**
   * Saves the view for the last time. For a node that shuts down: later views lack its tasks as backends and their names, and it
   * may have to run them again without managers.
   */
  freeze(): void;
  /** Deletes the view. For a node that has left its cluster. */
  forget(): void;
};

const hasNewNetwork = ({ networks }: View, known: View["networks"]): boolean =>
  networks !== known && networks.keys().some((id) => !known.has(id));

const hasOtherPolicies = (a: View, b: View): boolean => a.workloads !== b.workloads || a.guarded !== b.guarded;

/**
 * Removes a file with other policies, and tries to use its space. After a boot, the spare file is gone. A node without a view
 * then waits for the managers, instead of starting its tasks with older policies.
 */
const replaceOutdated = (path: string, view: View): void => {
  const saved = loadView(path);
  if (saved === unknownView) return;
  if (isDeepStrictEqual([saved.workloads, saved.guarded], [view.workloads, view.guarded])) return;
  removeReplacedFile(path);
  saveView(path, view);
};

/** Loads the view from `path`. It is `unknownView` if the file is missing or damaged. */
export const openViewStore = (path: string, clock: Clock, sparePath = `${path}.spare`): ViewStore => {
  const loadedPath = newestViewPath(path, sparePath);
  let view = loadView(loadedPath);
  let hasSpare = writtenAt(sparePath) !== undefined;
  /** Those of the last attempt to save. */
  let savedNetworks = view.networks;
  let cancel: (() => void) | undefined;
  let isFrozen = false;
  const dropTimer = () => {
    cancel?.();
    cancel = undefined;
  };
  const save = () => {
    dropTimer();
    savedNetworks = view.networks;
    if (isFrozen) return;
    try {
      saveView(path, view);
    } catch (error) {
      hasSpare = true;
      attempt(() => saveView(sparePath, view));
      attempt(() => replaceOutdated(path, view));
      throw error;
    }
    if (hasSpare) removeReplacedFile(sparePath);
    hasSpare = false;
  };
  const trySave = () => {
    try {
      save();
    } catch {
      saveLater(RETRY_MS);
    }
  };
  const saveLater = (ms: number) => {
    cancel ??= clock.after(ms, trySave);
  };
  if (loadedPath === sparePath && view !== unknownView) saveLater(RETRY_MS);
  return {
    current: () => view,
    apply(message) {
      const before = view;
      view = applyAssignments(view, message);
      if (hasNewNetwork(view, savedNetworks) || hasOtherPolicies(view, before)) trySave();
      else saveLater(SAVE_VIEW_MS);
      return view;
    },
    correct(corrected) {
      view = corrected;
    },
    flush() {
      if (cancel) save();
    },
    freeze() {
      if (cancel) trySave();
      isFrozen = true;
    },
    forget() {
      dropTimer();
      removeReplacedFile(sparePath);
      removeReplacedFile(path);
      view = emptyView;
      savedNetworks = view.networks;
    },
  };
};
