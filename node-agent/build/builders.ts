// Gives each deployer a builder of its own. With a common cache, one user's steps could become a part of another one's image,
// and the results of steps that had secrets would go the other way.
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { BuildImageRequest } from "#proto/gen/node.ts";
import { withStart } from "#proto/rpc/inputs.ts";
import { type Builder, type BuilderOptions, createBuilder } from "./build-image.ts";

export const createBuilders = (options: BuilderOptions): Builder => {
  const usersDir = join(options.dir, "users");
  /** By the id of a user. "" has that of root and admins. */
  const builders = new Map([["", createBuilder(options)]]);
  const builderOf = (userId: string): Builder => {
    if (!/^[0-9a-z]*$/.test(userId)) throw fieldError("invalid", "limits", "it names no user", "Leave it out");
    const folders = { dir: join(usersDir, userId), runDir: join(options.runDir, "users", userId) };
    if (!builders.has(userId)) builders.set(userId, createBuilder({ ...options, ...folders }));
    return builders.get(userId)!;
  };
  // Each removes what an interrupted build has left.
  for (const userId of existsSync(usersDir) ? readdirSync(usersDir) : []) builderOf(userId);

  return {
    async *build(requests: AsyncIterable<BuildImageRequest>, networks, signal) {
      let userId = "";
      const again = await withStart(requests, "start", "a build", (start) => {
        userId = start.limits?.userId ?? "";
        return start;
      });
      yield* builderOf(userId).build(again, networks, signal);
    },
    isBuilding: () => builders.values().some((builder) => builder.isBuilding()),
    async cacheBytes() {
      const sizes = await Promise.all(builders.values().map((builder) => builder.cacheBytes()));
      return sizes.reduce((sum, bytes) => sum + bytes, 0);
    },
    async pruneCache() {
      for (const builder of builders.values()) await builder.pruneCache();
    },
  };
};
