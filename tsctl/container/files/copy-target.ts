// Decides where `tsctl cp` puts what it copies, by the rules of `docker cp` and cp(1).
import { fieldError } from "#base/errors.ts";

export type CopySource = {
  readonly name: string;
  readonly isFolder: boolean;
  /** The path ends with "/.": copy what is in the folder. */
  readonly isContent: boolean;
};

export type CopyTarget = {
  /** As the user wrote it. */
  readonly path: string;
  readonly kind: "folder" | "file" | undefined;
};

/** Splits "/a/b" into "/a" and "b", and "b" into "." and "b". */
export const splitPath = (path: string): { readonly folder: string; readonly name: string } => {
  const trimmed = path.replace(/(?<=.)\/+$/, "");
  const at = trimmed.lastIndexOf("/");
  if (at < 0) return { folder: ".", name: trimmed };
  return { folder: trimmed.slice(0, at) || "/", name: trimmed.slice(at + 1) };
};

/** Returns the folder to unpack in, and the new name of what is copied. "." means that it is merged into the folder. */
export const copyTarget = (source: CopySource, { path, kind }: CopyTarget): { folder: string; name: string } => {
  if (kind === "folder") return { folder: path, name: source.isFolder && source.isContent ? "." : source.name };
  if (source.isFolder && kind === "file")
    throw fieldError("invalid", "destination", `${path} is a file, and the source is a folder`, "Name a folder");
  if (!source.isFolder && kind === undefined && path.endsWith("/"))
    throw fieldError(
      "not_found",
      "destination",
      `there is no folder ${path}`,
      "Create it, or leave out the last slash",
    );
  return splitPath(path);
};
