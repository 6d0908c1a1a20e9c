import { lstatSync, renameSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { fileError } from "#tsctl/output/errors.ts";

/**
 * Lets `write` create the file `part`, and then gives it the name `path`. After a failure, the old file is unchanged.
 * @return whether an existing file was replaced
 */
export const replaceFile = async (path: string, part: string, write: () => Promise<void>): Promise<boolean> => {
  const change = (step: () => void): void => {
    try {
      step();
    } catch (error) {
      throw fileError("write", path, error);
    }
  };
  const removePart = (): void => rmSync(part, { force: true });
  const old = attempt(() => lstatSync(path));
  // Links are replaced, except those like /dev/stdout.
  if (old !== undefined && !(old.isFile() || (old.isSymbolicLink() && dirname(resolve(path)) !== "/dev")))
    throw new TswarmError("invalid", `${path} is not a regular file, and would be replaced. Specify another file.`);
  // An interrupted command may have left a file with other permissions.
  change(removePart);
  try {
    await write();
    change(() => renameSync(part, path));
  } catch (error) {
    removePart();
    throw error;
  }
  return old !== undefined;
};
