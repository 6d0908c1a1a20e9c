// Names in layers. They are relative to the layer's root, which has the name "". Pure.
import { posix } from "node:path";
import { fieldError, type TswarmError } from "#base/errors.ts";

/** As in Linux. */
const MAX_LINKS = 40;
const PATH_MAX = 4_096;

export const invalidEntry = (name: string, reason: string): TswarmError =>
  fieldError("invalid", name, reason, "Build the image again");

/** Normalizes the name of an entry, which may begin with a slash. Throws `invalid` if it leads out of the layer. */
export const entryName = (written: string): string => {
  const name = posix.normalize(written).replace(/^\/|\/$/g, "");
  if (name.length > PATH_MAX) throw invalidEntry("archive", "it has a file whose name is too long");
  if (name === ".." || name.startsWith("../"))
    throw invalidEntry(written, "the layer has an entry with .. in its path, which leads out of the image");
  return name === "." ? "" : name;
};

export const parentOf = (name: string): string => name.slice(0, Math.max(0, name.lastIndexOf("/")));

const childOf = (folder: string, part: string): string => (folder === "" ? part : `${folder}/${part}`);

/**
 * Follows the symbolic links among the parents of `name`, as a process in the container would. So no link leads out of the root.
 * @param targetOf returns undefined for what is not a symbolic link
 */
export const resolveParents = (name: string, targetOf: (name: string) => string | undefined): string => {
  const waiting = parentOf(name).split("/");
  let folder = "";
  let links = 0;
  while (waiting.length > 0) {
    const part = waiting.shift()!;
    if (part === "" || part === ".") continue;
    const next = part === ".." ? parentOf(folder) : childOf(folder, part);
    const target = targetOf(next);
    if (target === undefined) {
      folder = next;
      continue;
    }
    if (++links > MAX_LINKS) throw invalidEntry(name, "its path has too many symbolic links");
    if (target.startsWith("/")) folder = "";
    waiting.unshift(...target.split("/"));
  }
  return entryName(childOf(folder, posix.basename(name)));
};
