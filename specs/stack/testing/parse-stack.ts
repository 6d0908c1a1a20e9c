import type { StackText } from "#specs/stack/load.ts";
import { draftStack, finishStack, type Stack, type StackOptions } from "#specs/stack/parse.ts";
import type { Project } from "#specs/stack/shipping/ship.ts";

const unread = (): never => {
  throw new Error("the test has no project");
};
const NO_PROJECT: Project = { kindOf: unread, entriesOf: unread, pack: unread };

/** Both steps of the parser, without shipping. Relative bind mounts keep the absolute paths that the parser has given them. */
export const parseStack = (files: string | readonly StackText[], options: StackOptions): Stack => {
  const draft = draftStack(typeof files === "string" ? [{ name: "", text: files }] : files, options);
  const others = draft.sources.others;
  return finishStack({ ...draft, sources: { local: [], others } }, NO_PROJECT);
};
