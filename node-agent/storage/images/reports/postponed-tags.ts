// The changes of tags that have not reached the leader. They outlast the agent, or services would keep getting an earlier image.
import { rmSync } from "node:fs";
import type { Logger } from "#base/log.ts";
import { readTextIfExists, writeFileDurably } from "#base/node/files.ts";
import { TagChange } from "#proto/gen/dispatcher.ts";

export type Origin = { readonly [Key in "user" | "deployerId" | "stack"]?: string | undefined };

/** `at` is in ms since the epoch. */
export type Postponed = { readonly change: TagChange; readonly origin: Origin; readonly at: number };

export type PostponedTags = { read(): Postponed[]; write(all: readonly Postponed[]): void };

/** The file exists only while there are such changes. Its errors are logged, because images must be removable on a full disk. */
export const postponedTagsIn = (file: string, logger: Logger): PostponedTags => ({
  read() {
    try {
      const all: Postponed[] = JSON.parse(readTextIfExists(file) ?? "[]");
      return all.map(({ change, origin, at }) => ({
        change: TagChange.fromPartial(change),
        origin: { ...origin },
        at: at || 0,
      }));
    } catch (error) {
      logger.error("failed to read the names of images that the managers have not recorded", { file, error });
      return [];
    }
  },
  write(all) {
    try {
      if (all.length === 0) rmSync(file, { force: true });
      else writeFileDurably(file, JSON.stringify(all));
    } catch (error) {
      logger.error("failed to save the names of images that the managers have not recorded", { file, error });
    }
  },
});
