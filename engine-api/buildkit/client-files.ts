// Reads the Dockerfile and the context of a build from a client's session.
import { posix } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { fieldError } from "#base/errors.ts";
import { MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";
import type { Folder } from "#client/build-folders.ts";
import { MAX_PATH_LENGTH, receiveFolder } from "#engine-api/buildkit/file-sync.ts";
import type { Selection, Session } from "#engine-api/buildkit/session.ts";
import type { FolderRequest } from "#proto/gen/node.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { ignoreRules, renderRule } from "#specs/dockerignore.ts";

/** The Dockerfile must fit into the first message of the build. */
export const MAX_TEXT_BYTES = MAX_TEXT_FILE_BYTES;
export const MAX_CONTEXT_BYTES = 64 * 2 ** 30;
/** As in Linux. */
const MAX_LINKS = 40;

const folderOf = (session: Session, selection: Selection, maxBytes: number): Promise<Folder> =>
  receiveFolder((packets) => session.syncFiles(selection, packets), maxBytes);

/** Fetches a few small files. Returns a function that finds their text, and follows links inside the folder. */
const fetchTexts = async (session: Session, folder: string, only: readonly string[]) => {
  const { entries, read } = await folderOf(session, { folder, only }, MAX_TEXT_BYTES);
  const all = await buffer(Readable.from(read([...entries.keys()])));
  let at = 0;
  const files = new Map(
    entries.map((entry) => [`/${entry.path}`, { entry, bytes: all.subarray(at, (at += entry.size)) }]),
  );
  const textOf = (path: string, links = 0): string | undefined => {
    // Each link can make the path longer, and the time grows with the square of its length.
    if (links > MAX_LINKS || path.length > MAX_PATH_LENGTH) return undefined;
    const names = posix.resolve("/", path).split("/");
    for (let depth = 2; depth <= names.length; depth++) {
      const place = names.slice(0, depth).join("/");
      const { entry, bytes } = files.get(place) ?? {};
      const rest = names.slice(depth);
      if (entry?.type === "symlink") return textOf(posix.resolve(place, "..", entry.link, ...rest), links + 1);
      if (entry?.type === "link") return textOf(entry.link, links + 1);
      if (entry?.type === "file" && rest.length === 0) return decodeBuildText(bytes!, entry.path);
    }
    return undefined;
  };
  return (path: string): string | undefined => textOf(path);
};

export type Dockerfile = {
  readonly text: string;
  /** The text of its own .dockerignore, which replaces that of the context. */
  readonly ignored: string | undefined;
};

/** Throws `invalid` if the client has no such file, or if it is empty. */
export const fetchDockerfile = async (session: Session, name: string): Promise<Dockerfile> => {
  const names = name === "Dockerfile" ? [name, "dockerfile"] : [name];
  const textOf = await fetchTexts(session, "dockerfile", [...names, `${name}.dockerignore`]);
  const text = names.map(textOf).find((found) => found !== undefined);
  if (text) return { text, ignored: textOf(`${name}.dockerignore`) };
  const reason = text === undefined ? `Cannot locate specified Dockerfile: ${name}` : "the Dockerfile cannot be empty";
  throw fieldError("invalid", "dockerfile", reason, "Name another one");
};

/**
 * Lists a context, without the files that are ignored.
 * @param ignored the Dockerfile's own .dockerignore
 */
export const fetchContext = async (
  session: Session,
  { name, paths }: FolderRequest,
  ignored: string | undefined,
): Promise<Folder> => {
  const rules = ignored ?? (await fetchTexts(session, name, [".dockerignore"]))(".dockerignore") ?? "";
  const without = ignoreRules(rules, ".dockerignore").map(renderRule);
  return folderOf(session, { folder: name, only: paths, without }, MAX_CONTEXT_BYTES);
};
