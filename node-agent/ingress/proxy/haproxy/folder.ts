// The proxy's folder. It belongs to root, and HAProxy's group may only read it.

import { chmodSync, chownSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { findProgram } from "#base/linux/spawn.ts";

export type Folder = { readonly path: string; readonly uid: number; readonly gid: number };

const REMEDY = `Install it: ${installCommand(["haproxy"])}`;

export const findHaproxy = (): string => {
  const program = findProgram("haproxy");
  if (program === undefined) throw new TswarmError("unsupported", `routes need HAProxy, which is missing. ${REMEDY}`);
  return program;
};

export const share = (folder: Folder, name: string, mode: number): void => {
  chownSync(join(folder.path, name), 0, folder.gid);
  chmodSync(join(folder.path, name), mode);
};

export const createFolder = (path: string): Folder => {
  const user = /^haproxy:[^:]*:([1-9]\d*):([1-9]\d*):/m.exec(readFileSync("/etc/passwd", "utf8"));
  if (user === null)
    throw new TswarmError("unsupported", `routes need the user haproxy of HAProxy's package. ${REMEDY}`);
  const folder = { path, uid: Number(user[1]), gid: Number(user[2]) };
  mkdirSync(path, { recursive: true, mode: 0o700 });
  share(folder, ".", 0o750);
  return folder;
};

/** Replaces a file atomically. */
export const writeShared = (folder: Folder, name: string, text: string): void => {
  writeFileSync(join(folder.path, "part"), text, { mode: 0o600 });
  share(folder, "part", 0o640);
  renameSync(join(folder.path, "part"), join(folder.path, name));
};
