// Writes a merged stack file as YAML, which can be deployed again.
import { Document, Pair, Scalar, YAMLMap, YAMLSeq } from "yaml";
import type { Child, Node, TextNode } from "#specs/stack/node.ts";
import { withRelativeMounts } from "#specs/stack/paths.ts";
import { isUnresolved } from "#specs/stack/variables.ts";

/** Texts that would be read as a missing value without quotes. */
const NEEDS_QUOTES = /^(~|null|)$/i;

type Write = (text: string) => string;
/** Without variables, a dollar sign must not begin one. */
const escapeDollars: Write = (text) => text.replaceAll("$", "$$$$");
const asWritten: Write = (text) => text;

const scalar = (node: TextNode, write: Write): Scalar => {
  const { text, isNull, style } = node;
  // A value that only builds or tests use keeps its variables, so that they are still refused.
  const written = isUnresolved(node) ? text : write(text);
  const result = new Scalar(isNull ? "~" : written);
  if (!isNull && NEEDS_QUOTES.test(text)) result.type = "QUOTE_DOUBLE";
  else if (style !== undefined) result.type = style;
  return result;
};

const isKept = ({ node }: Child): boolean => node.tag !== "!reset";

const toYaml = (node: Node, write: Write): Scalar | YAMLMap | YAMLSeq => {
  if (node.kind === "text") return scalar(node, write);
  if (node.kind === "list") {
    const list = new YAMLSeq();
    list.items = node.items.filter(isKept).map((item) => toYaml(item.node, write));
    return list;
  }
  const mapping = new YAMLMap();
  mapping.items = [...node.entries]
    .filter(([, child]) => isKept(child))
    .map(([key, child]) => new Pair(new Scalar(key), toYaml(child.node, write)));
  return mapping;
};

/** Other extensions than ours only contain anchors, which are already replaced by their contents. */
const isWritten = (key: string): boolean => key === "x-tests" || (key !== "name" && !key.startsWith("x-"));

type RenderOptions = {
  /** The folder from which the result will be read. Relative mounts become relative to it, so that they are still shipped. */
  readonly directory?: string;
  readonly hasVariables?: boolean;
};

export const renderStack = (
  stack: { readonly name: string; readonly merged: Node },
  { directory, hasVariables = false }: RenderOptions = {},
): string => {
  const merged = directory === undefined ? stack.merged : withRelativeMounts(stack.merged, directory);
  // With this schema, numbers and booleans stay as they were written.
  const document = new Document(null, { schema: "failsafe" });
  const top = merged.kind === "mapping" ? [...merged.entries] : [];
  const kept = top.filter(([key]) => isWritten(key));
  const contents = toYaml(
    { kind: "mapping", entries: new Map(kept) },
    hasVariables ? asWritten : escapeDollars,
  ) as YAMLMap;
  contents.items.unshift(new Pair(new Scalar("name"), new Scalar(stack.name)));
  document.contents = contents;
  return document.toString({ lineWidth: 0 });
};
