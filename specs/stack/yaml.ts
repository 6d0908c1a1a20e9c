// Parses YAML to a tree in which scalars are unconverted strings (not numbers, booleans or dates) and everything has
// its line. The time is proportional to the length of the text, even for malicious files.
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Pair,
  parseDocument,
  type Scalar,
} from "yaml";
import { fieldError, type Issue, type TswarmError, throwIfInvalid } from "#base/errors.ts";

/** Tags of Compose: the value replaces that of earlier files (`!override`), or removes it (`!reset`). */
type Tagged = { readonly tag?: "!override" | "!reset" };
/**
 * `isNull`: the value is missing, `~` or `null`. Such a value is still a string if only a string makes sense.
 * `problem` and `unset` are set when the variables in the text are replaced (variables.ts).
 */
export type TextNode = Tagged & {
  readonly kind: "text";
  readonly text: string;
  readonly isNull: boolean;
  /** How the text is written: plain, with quotes or as a block. */
  readonly style?: Scalar.Type;
  readonly problem?: { readonly reason: string; readonly remedy: string };
  /** The variables in the text that are not set. */
  readonly unset?: readonly string[];
  /** The text as it was written, if a relative path in it was made absolute (paths.ts). */
  readonly relative?: string;
};
export type ListNode = Tagged & { readonly kind: "list"; readonly items: readonly Child[] };
export type MapNode = Tagged & { readonly kind: "mapping"; readonly entries: ReadonlyMap<string, Child> };
export type Node = TextNode | ListNode | MapNode;
/**
 * `file`: the name for messages, empty if there is only one file. `line` and `column`: where the item or key begins, from
 * 1.
 */
export type Place = { readonly file: string; readonly line: number; readonly column: number };
export type Child = Place & { readonly node: Node };

/** Such as "line 7, column 3" or "line 7, column 3 of base.yaml". */
export const placeText = ({ file, line, column }: Place): string =>
  `line ${line}, column ${column}${file === "" ? "" : ` of ${file}`}`;

const REMEDY = "Correct the YAML";
/** Standard types, which have no effect here. */
const CORE_TAG = /^tag:yaml\.org,2002:(str|int|float|bool|null|timestamp|map|seq)$/;
/**
 * The maximum length of the file with all aliases expanded, in characters. Large handwritten files with many
 * repetitions have about 100,000.
 */
const MAX_SIZE = 10_000_000;
/** The maximum number of entries that `<<` copies. */
const MAX_MERGED = 500_000;

/** Converts the stack overflow that deeply nested files cause in the parser to an error for the user. */
export const orRefusal = <T>(parse: () => T): T => {
  try {
    return parse();
  } catch (error) {
    if (error instanceof RangeError) throw fieldError("invalid", "file", "it is nested too deeply", REMEDY);
    throw error;
  }
};

const tooLong = (): TswarmError =>
  fieldError("invalid", "file", "it is too long after its aliases are expanded", "Use fewer aliases");

class TreeBuilder {
  readonly issues: Issue[] = [];
  readonly #lines: LineCounter;
  /** The latest anchor of each name. Undefined while the content of the anchor is being read. */
  readonly #anchors = new Map<string, Node | undefined>();
  readonly #sizes = new Map<Node, number>();
  readonly #file: string;
  #merged = 0;

  constructor(lines: LineCounter, file: string) {
    this.#lines = lines;
    this.#file = file;
  }

  build(document: Document.Parsed): Node {
    const root = this.#node(document.contents);
    if ((this.#sizes.get(root) ?? 0) > MAX_SIZE) throw tooLong();
    return root;
  }

  #place(node: unknown): Place {
    const range = (node as { range?: readonly number[] | null } | null)?.range;
    const { line, col } = this.#lines.linePos(range?.[0] ?? 0);
    return { file: this.#file, line, column: col };
  }

  #fail(at: unknown, reason: string, remedy: string): Node {
    this.issues.push({ field: placeText(this.#place(at)), reason, remedy });
    return { kind: "text", text: "", isNull: true };
  }

  #node(parsed: unknown): Node {
    if (isAlias(parsed)) return this.#alias(parsed.source, parsed);
    const { anchor, tag } = (parsed ?? {}) as { anchor?: string; tag?: string };
    const isMergeTag = tag === "!override" || tag === "!reset";
    if (tag !== undefined && !isMergeTag && !CORE_TAG.test(tag))
      return this.#fail(parsed, `the tag ${tag} is unknown`, "Remove it");
    if (anchor !== undefined) this.#anchors.set(anchor, undefined);
    const node = isMergeTag ? this.#tagged(this.#content(parsed), tag) : this.#content(parsed);
    if (anchor !== undefined) this.#anchors.set(anchor, node);
    return node;
  }

  #tagged(node: Node, tag: "!override" | "!reset"): Node {
    const tagged = { ...node, tag };
    this.#sizes.set(tagged, this.#sizes.get(node) ?? 1);
    return tagged;
  }

  #alias(name: string, at: unknown): Node {
    const node = this.#anchors.get(name);
    if (node !== undefined) return node;
    return this.#anchors.has(name)
      ? this.#fail(at, `the anchor &${name} contains itself`, "Replace the alias with its content")
      : this.#fail(
          at,
          `there is no anchor &${name} before it`,
          "Correct the name, or replace the alias with its content",
        );
  }

  #content(parsed: unknown): Node {
    if (isMap(parsed)) return this.#mapping(parsed.items);
    if (isSeq(parsed)) {
      const items = parsed.items.map((item) => ({ ...this.#place(item), node: this.#node(item) }));
      return this.#sized({ kind: "list", items }, items);
    }
    if (!isScalar(parsed)) return { kind: "text", text: "", isNull: true };
    const isNull = parsed.value === null;
    const style = parsed.type as Scalar.Type;
    return this.#sized({ kind: "text", text: parsed.source ?? "", isNull, style }, []);
  }

  /** Keys of the mapping itself override merged ones (`<<`). Among merged keys, the first is used. */
  #mapping(pairs: readonly Pair[]): Node {
    const own = new Map<string, Child>();
    const merged = new Map<string, Child>();
    for (const { key, value } of pairs) {
      const written = this.#node(key);
      const node = this.#node(value);
      if (written.kind !== "text") this.#fail(key, `a key is a ${written.kind}, not a string`, "Write a string");
      else if (isScalar(key) && key.type === "PLAIN" && written.text === "<<") this.#merge(merged, node, key);
      else {
        const name = written.text;
        if (own.has(name)) this.#fail(key, `the key ${name} occurs twice`, "Remove one of them");
        own.set(name, { ...this.#place(key), node });
      }
    }
    for (const [name, child] of merged) if (!own.has(name)) own.set(name, child);
    return this.#sized({ kind: "mapping", entries: own }, [...own.values()]);
  }

  #merge(into: Map<string, Child>, from: Node, key: unknown): void {
    const sources = from.kind === "list" ? from.items.map((item) => item.node) : [from];
    for (const source of sources) {
      if (source.kind !== "mapping") {
        this.#fail(key, `<< needs a mapping, not a ${source.kind}`, "Use the anchor of a mapping");
        continue;
      }
      this.#merged += source.entries.size + 1;
      if (this.#merged > MAX_MERGED) throw tooLong();
      for (const [name, child] of source.entries) if (!into.has(name)) into.set(name, child);
    }
  }

  /** Stores the expanded size of a node. Nodes of aliases are shared, so their size is computed only once. */
  #sized(node: Node, children: readonly Child[]): Node {
    const own = node.kind === "text" ? node.text.length + 1 : 1;
    this.#sizes.set(
      node,
      children.reduce((sum, child) => sum + (this.#sizes.get(child.node) ?? 1), own),
    );
    return node;
  }
}

/** Characters that look like spaces in an editor, and cause errors elsewhere. */
const LOOKALIKES: readonly (readonly [pattern: RegExp, description: string])[] = [
  [/^ *\t/, "is indented with a tab. Use spaces"],
  [/\u00a0/, "has a no-break space, as in text from web pages. Replace it with a space"],
];

/** Describes the first line with each lookalike of a space. */
const lookalikes = (yamlText: string): string => {
  const lines = yamlText.split("\n");
  return LOOKALIKES.flatMap(([pattern, description]) => {
    const found = lines.findIndex((line) => pattern.test(line));
    return found === -1 ? [] : [`Line ${found + 1} ${description}.`];
  }).join("\n");
};

/**
 * Throws TswarmError `invalid` with the lines of all problems.
 * @param file the name for messages, empty if there is only one file
 */
export const parseYaml = (yamlText: string, file = ""): Node => {
  const lineCounter = new LineCounter();
  const document = orRefusal(() => parseDocument(yamlText, { uniqueKeys: false, lineCounter }));
  const issues = document.errors.map((e) => ({
    field: e.linePos ? placeText({ file, line: e.linePos[0].line, column: e.linePos[0].col }) : file || "file",
    reason: e.message.split("\n")[0]!.replace(/ at line \d+, column \d+:?$/, ""),
    remedy: REMEDY,
  }));
  if (issues.length > 0) throwIfInvalid("The stack file", issues, lookalikes(yamlText));
  const builder = new TreeBuilder(lineCounter, file);
  const root = orRefusal(() => builder.build(document));
  throwIfInvalid("The stack file", builder.issues);
  return root;
};
