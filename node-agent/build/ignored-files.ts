// Decides which files of a received context stay out of a build. buildah must not look for ignore files itself: it follows links,
// and prints the lines that it can't use.
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { limitTime } from "#base/node/limit-time.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { type IgnoreRule, ignoreRules, ignoreTest, renderRule } from "#specs/dockerignore.ts";
import { readContextFile } from "./context-file.ts";

const DOCKERIGNORE = ".dockerignore";
/** A pattern with many stars can take hours. */
const LIMIT_MS = 2_000;

const tooSlow = (cause: unknown): Error =>
  fieldError("invalid", DOCKERIGNORE, "applying it takes too long", "Write patterns with fewer wildcards", cause);

/** Docker's clients silently misread UTF-16, and lines that end with CR. */
const isReadByClients = (bytes: Buffer): boolean => !bytes.includes(0) && !/\r[^\r\n]/.test(bytes.toString());

/** Clients of the classic builder have applied the rules, but always send these two files. */
const ignoredOfSent = (rules: readonly IgnoreRule[], dockerfile: string): string[] => {
  // What a backslash means depends on the client's system.
  const isIgnored = ignoreTest(rules.filter(({ pattern }) => !pattern.includes("\\")));
  const paths = [DOCKERIGNORE, posix.normalize(dockerfile)];
  return paths.filter(isIgnored).map((path) => path.replace(/[*?[\\]/g, "\\$&"));
};

/** The lines of the ignore file for buildah. Throws `invalid` if that of the context is malformed. */
export const ignoredFiles = (context: string, dockerfile: string, isClassic: boolean): string[] => {
  for (const name of [`${dockerfile}${DOCKERIGNORE}`, ".containerignore", DOCKERIGNORE]) {
    const bytes = readContextFile(context, name);
    if (bytes === undefined) continue;
    const rules = ignoreRules(decodeBuildText(bytes, name), name);
    if (isClassic && name === DOCKERIGNORE && isReadByClients(bytes))
      return limitTime(() => ignoredOfSent(rules, dockerfile), LIMIT_MS, tooSlow);
    // buildah's errors name no line.
    limitTime(() => ignoreTest(rules), LIMIT_MS, tooSlow);
    return rules.map(renderRule);
  }
  return [];
};
