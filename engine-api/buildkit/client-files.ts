// Reads the Dockerfile and the context of a build from a client's session.
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";
import { type Entry, MAX_PATH_LENGTH, type Piece, receiveFiles } from "#engine-api/buildkit/file-sync.ts";
import type { Selection, Session } from "#engine-api/buildkit/session.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { ignoreRules, renderRule } from "#specs/dockerignore.ts";

/** The Dockerfile must fit into the first message of the build. */
export const MAX_TEXT_BYTES = MAX_TEXT_FILE_BYTES;
export const MAX_CONTEXT_BYTES = 64 * 2 ** 30;
const JOINED_BYTES = 192 << 10;
/** As in Linux. */
const MAX_LINKS = 40;

const filesOf = (session: Session, selection: Selection, maxBytes: number): AsyncIterable<Piece> =>
  receiveFiles((packets) => session.syncFiles(selection, packets), maxBytes);

/** Fetches a few small files. Returns a function that finds their text, and follows links inside the folder. */
const fetchTexts = async (session: Session, folder: string, only: readonly string[]) => {
  const files = new Map<string, { readonly entry: Entry; readonly parts: Buffer[] }>();
  let parts: Buffer[] = [];
  for await (const piece of filesOf(session, { folder, only }, MAX_TEXT_BYTES))
    if (Buffer.isBuffer(piece)) parts.push(piece);
    else {
      parts = [];
      files.set(`/${piece.path}`, { entry: piece, parts });
    }
  const textOf = (path: string, links = 0): string | undefined => {
    // Each link can make the path longer, and the time grows with the square of its length.
    if (links > MAX_LINKS || path.length > MAX_PATH_LENGTH) return undefined;
    const names = posix.resolve("/", path).split("/");
    for (let depth = 2; depth <= names.length; depth++) {
      const place = names.slice(0, depth).join("/");
      const { entry, parts = [] } = files.get(place) ?? {};
      const rest = names.slice(depth);
      if (entry?.type === "symlink") return textOf(posix.resolve(place, "..", entry.link, ...rest), links + 1);
      if (entry?.type === "link") return textOf(entry.link, links + 1);
      if (entry?.type === "file" && rest.length === 0) return decodeBuildText(Buffer.concat(parts), entry.path);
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

/** Packs files as tar. They belong to root, as in Docker. */
async function* archiveOf(pieces: AsyncIterable<Piece>): AsyncGenerator<Buffer> {
  let lastSize = 0;
  for await (const piece of pieces)
    if (Buffer.isBuffer(piece)) yield piece;
    else {
      const { path: name, type, mode, size, modified: mtime, link: linkname } = piece;
      yield* [paddingFor(lastSize), tarHeader({ name, type, mode, size, mtime, linkname, uid: 0, gid: 0 })];
      lastSize = size;
    }
  yield* [paddingFor(lastSize), tarEnd()];
}

/** Joins small pieces, because each one becomes a message to the builder. */
async function* joined(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const held: Buffer[] = [];
  let bytes = 0;
  for await (const piece of pieces) {
    held.push(piece);
    bytes += piece.length;
    if (bytes < JOINED_BYTES) continue;
    yield Buffer.concat(held.splice(0));
    bytes = 0;
  }
  yield Buffer.concat(held);
}

/**
 * Yields the context as tar, without the files that are ignored.
 * @param ignored the Dockerfile's own .dockerignore
 */
export async function* fetchContext(session: Session, ignored: string | undefined): AsyncGenerator<Buffer> {
  const rules = ignored ?? (await fetchTexts(session, "context", [".dockerignore"]))(".dockerignore") ?? "";
  const without = ignoreRules(rules, ".dockerignore").map(renderRule);
  const files = filesOf(session, { folder: "context", without }, MAX_CONTEXT_BYTES);
  yield* joined(archiveOf(files));
}
