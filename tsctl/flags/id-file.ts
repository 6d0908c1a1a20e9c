// Files with the id of a new container or image, for scripts: --cidfile and --iidfile.
import { Readable } from "node:stream";
import type { Cli } from "#tsctl/cli.ts";

/**
 * Creates the file before `work` begins, so that a wrong path is noticed in time. `work` gets a function that writes the id to it.
 * If it does not call that, no file remains: scripts must not find the id of an earlier run.
 * @param path undefined: no file is wanted
 */
export const withIdFile = async <T>(
  cli: Cli,
  path: string | undefined,
  work: (saveId: (id: string) => Promise<void>) => Promise<T>,
): Promise<T> => {
  if (path === undefined) return work(async () => {});
  const save = (id: string): Promise<boolean> => cli.save(path, Readable.from([Buffer.from(id)]));
  await save("");
  let isSaved = false;
  try {
    return await work(async (id) => {
      await save(id);
      isSaved = true;
    });
  } finally {
    if (!isSaved) await cli.remove(path);
  }
};
