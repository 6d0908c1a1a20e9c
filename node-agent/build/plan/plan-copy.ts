// Plans COPY and ADD.
import { posix } from "node:path";
import { flagOf, flagsOf, type Instruction, wordsOf, wrongLine } from "#specs/dockerfile/parse.ts";
import { parseChmod } from "./chmod.ts";
import type { Copy, CopySource, Scope, Selection } from "./steps.ts";

/** Without "..", and without slashes at its ends. */
export const relativePath = (path: string): string => posix.resolve("/", path).slice(1);

const hasWildcards = (path: string): boolean => /[*?[]/.test(path.replace(/\\./gs, ""));

const isGit = (source: string): boolean =>
  /^(?:git|ssh):\/\/|^git@[\w.-]+:|^https?:\/\/[^?#]*\.git(?:[?#]|$)/.test(source);

/** With `--parents`, the folders before "/./" are left out. */
const selectionOf = (source: string, excludes: readonly string[], keepsParents: boolean): Selection => {
  const at = source.indexOf("/./");
  const path = relativePath(keepsParents ? source.slice(0, Math.max(0, at)) : source);
  const only = keepsParents ? relativePath(source.slice(at + 1)) : "";
  return { path, hasWildcards: hasWildcards(path), excludes, ...(only !== "" && { only }) };
};

export const planCopy = (instruction: Instruction, scope: Scope): Copy => {
  const { keyword, line, heredocs } = instruction;
  const flag = (name: string): string => scope.expand(flagOf(instruction, name) ?? "");
  const words = wordsOf(instruction);
  const last = words.pop() ?? "";
  if (words.length === 0) throw wrongLine(line, `${keyword} requires at least two arguments`, "Add the destination");
  if (heredocs.some(({ marker }) => marker === last))
    throw wrongLine(line, `${keyword} cannot accept a heredoc as a destination`);
  const [chmod, checksum, unpack] = [flag("chmod"), flag("checksum"), flag("unpack")];
  if (parseChmod(chmod) === undefined)
    throw wrongLine(line, `invalid chmod parameter: '${chmod}'`, "Write it like 644 or u=rwX,go=rX");
  if (checksum !== "" && !/^(?:sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128})$/.test(checksum))
    throw wrongLine(line, `invalid checksum: '${checksum}'`, "Write sha256: and 64 hexadecimal digits");
  const origin = scope.originOf(flag("from") || undefined);
  const excludes = flagsOf(instruction, "exclude").map(scope.expand);

  const sourceOf = (source: string): CopySource => {
    if (isGit(source)) throw wrongLine(line, "tswarm can't fetch Git repositories", "Use RUN git clone");
    const isUrl = /^https?:\/\//.test(source);
    if (isUrl && keyword === "COPY") throw wrongLine(line, "source can't be a URL for COPY", "Use ADD");
    if (checksum !== "" && (!isUrl || words.length > 1)) throw wrongLine(line, "--checksum needs exactly one URL");
    if (isUrl) return { kind: "url", url: source, checksum, unpacks: unpack === "true" };
    const selection = selectionOf(source, excludes, flag("parents") === "true");
    return { kind: "files", origin, selection, unpacks: keyword === "ADD" && unpack !== "false" };
  };
  const markers = heredocs.flatMap(({ marker }) => marker.split(" "));
  const paths = words.filter((word) => !markers.includes(word));
  const texts = heredocs.map(
    ({ name, content, isQuoted }): CopySource => ({
      kind: "text",
      name: posix.basename(name),
      content: isQuoted ? content : scope.expandDocument(content),
    }),
  );
  const written = scope.expand(last);
  const slash = /(?:^|\/)\.?$/.test(written) ? "/" : "";
  const target = posix.resolve("/", scope.settings.WorkingDir ?? "", written) + slash;
  const sources = [...paths.map(scope.expand).map(sourceOf), ...texts];
  return { kind: "copy", sources, target, chown: flag("chown"), chmod };
};
