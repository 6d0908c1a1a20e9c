// The files and control groups of running builds. buildah can't remove what it has created when it is killed, which happens when
// a build is cancelled or the agent ends. So all of that has known places.
import { existsSync, mkdirSync, readdirSync } from "node:fs";
import { chmod, mkdtemp } from "node:fs/promises";
import { basename, join } from "node:path";
import { removeFolders } from "#base/linux/remove-folders.ts";
import type { Logger } from "#base/log.ts";
import { detectCgroups, endCgroup, removeStrayFiles } from "#node-agent/containers/runtime/cgroup.ts";
import type { BuildStore } from "./build-store.ts";

export type Workspace = {
  /** The folder for the files that the client sends. */
  readonly context: string;
  /** A folder in memory, for secrets and the state of crun. */
  readonly work: string;
  /** The root folder of buildah, with its temporary files. See sandbox.ts. */
  readonly sandbox: string;
  /** The control group of RUN instructions. */
  readonly cgroup: string;
  /** Call this when buildah has ended. `isInterrupted`: it may have left its containers. */
  close(isInterrupted: boolean): Promise<void>;
};

export type WorkspaceOptions = {
  /** The folder for the cache, and for the files of running builds. */
  readonly dir: string;
  /** A folder in memory. */
  readonly runDir: string;
  /** The parent cgroup of the node's containers. */
  readonly cgroupParent: string;
  readonly logger: Logger;
};

const CONTEXT = "context-";
const WORK = "build-";
/** Where older and newer versions of buildah keep the files of `RUN --mount=type=cache`, among their temporary files. */
export const CACHE_FOLDERS = ["buildah-cache", "buildah-cache-0"];

const entriesOf = (folder: string, isWanted: (name: string) => boolean): string[] =>
  (existsSync(folder) ? readdirSync(folder) : []).filter(isWanted).map((name) => join(folder, name));

export const openWorkspaces = (
  { dir, runDir, cgroupParent, logger }: WorkspaceOptions,
  store: Pick<BuildStore, "tmp" | "removeContainers" | "removeImages">,
  trimCache: () => Promise<void>,
) => {
  const cgroups = detectCgroups();
  const cgroupOf = (work: string): string => `/${cgroupParent}/${basename(work)}`;
  let running = 0;
  /** An earlier agent may have ended during a build. */
  let hasRemains = entriesOf(dir, (name) => name.startsWith(CONTEXT)).length > 0;

  const removeWork = async (work: string): Promise<void> => {
    removeStrayFiles(cgroups, cgroupOf(work));
    await endCgroup(cgroups, cgroupOf(work));
    await removeFolders(work);
  };

  /** New builds wait for this. */
  let cleaning = Promise.resolve();
  /** Removes what interrupted builds have left. It can't be told apart from what running ones use, so there must be none. */
  const cleanIfIdle = (): void => {
    if (running > 0 || !hasRemains) return;
    hasRemains = false;
    const clean = async (): Promise<void> => {
      for (const work of entriesOf(runDir, (name) => name.startsWith(WORK))) await removeWork(work);
      await removeFolders(...entriesOf(store.tmp, (name) => !CACHE_FOLDERS.includes(name)));
      await removeFolders(...entriesOf(dir, (name) => name.startsWith(CONTEXT)));
      await store.removeContainers();
    };
    cleaning = cleaning.then(clean).catch((error) => {
      hasRemains = true;
      logger.warn("failed to remove the files of an interrupted build", { error });
    });
  };
  cleanIfIdle();

  const leave = (isInterrupted: boolean): Promise<void> => {
    running--;
    hasRemains ||= isInterrupted;
    cleanIfIdle();
    const cleaned = cleaning;
    if (running === 0)
      cleaning = cleaned.then(trimCache).catch((error) => logger.warn("failed to trim the build cache", { error }));
    return cleaned;
  };

  return {
    async open(): Promise<Workspace> {
      running++;
      try {
        await cleaning;
        for (const folder of [dir, store.tmp, runDir]) mkdirSync(folder, { recursive: true, mode: 0o700 });
        const context = await mkdtemp(join(dir, CONTEXT));
        // Steps of other users than root mount it too. On the node, its parent keeps them out.
        await chmod(context, 0o755);
        const work = await mkdtemp(join(runDir, WORK));
        const sandbox = await mkdtemp(join(store.tmp, "sandbox-"));
        const close = (isInterrupted: boolean): Promise<void> =>
          removeWork(work)
            .then(() => removeFolders(sandbox, context))
            .finally(() => leave(isInterrupted));
        return { context, work, sandbox, cgroup: cgroupOf(work), close };
      } catch (error) {
        await leave(true);
        throw error;
      }
    },

    /** Whether a workspace is open. */
    isInUse: (): boolean => running > 0,

    /** Removes what no running build uses of the results of earlier builds, and of their cache mounts. */
    async prune(): Promise<void> {
      if (running > 0) return store.removeImages(false);
      const pruned = cleaning
        .then(() => removeFolders(...entriesOf(store.tmp, () => true)))
        .then(() => store.removeImages(true));
      cleaning = pruned.catch(() => {});
      return pruned;
    },
  };
};
