import type { StackText } from "#specs/stack/load.ts";
import { draftStack, finishStack, type Stack, type StackOptions } from "#specs/stack/parse.ts";

/** Both steps of the parser, for a stack that ships no files. */
export const parseStack = (files: string | readonly StackText[], options: StackOptions): Stack =>
  finishStack(draftStack(typeof files === "string" ? [{ name: "", text: files }] : files, options));
