// Limits for all files of a stack together. Aliases, variables, `include`, `extends` and ranges multiply what is written, so
// a limit for each file would not bound time and memory.
import { fieldError } from "#base/errors.ts";
import type { Node } from "#specs/stack/node.ts";

export const STACK_LIMITS = {
  /** A usual line has seven or eight. Large handwritten files have 1,000 lines. */
  tokens: 170_000,
  /** Each begins a node, which takes kilobytes of memory while the file is read. */
  signs: 25_000,
  values: 100_000,
  characters: 10_000_000,
  services: 2_000,
} as const;

/** Of lists and mappings. Code that walks through the tree is recursive. */
export const MAX_DEPTH = 100;

/** Of all files that the stack files name, counted each time that one is read. */
export const MAX_READ_BYTES = 16 << 20;

/** What opening a file counts as. */
const OPEN_BYTES = 2 << 10;

type Resource = keyof typeof STACK_LIMITS;

const UNITS: Readonly<Record<Resource, string>> = {
  tokens: "tokens of YAML (words, signs, spaces and line ends)",
  signs: "colons, dashes, commas and opening brackets of YAML",
  values: "values after its aliases, extends, env files and ranges are expanded",
  characters: "characters after its aliases, extends and variables are expanded",
  services: "services",
};

export const checkDepth = (depth: number, place: () => string): void => {
  if (depth > MAX_DEPTH)
    throw fieldError(
      "invalid",
      place(),
      `lists and mappings are nested more than ${MAX_DEPTH} deep`,
      "Use fewer levels",
    );
};

type Size = { values: number; characters: number; depth: number };

/** Nodes of aliases are shared, so their size is computed only once. */
const sizes = new WeakMap<Node, Size>();

/** The size that a node would have without aliases. */
export const sizeOf = (node: Node): Readonly<Size> => {
  if (node.kind === "text") return { values: 1, characters: node.text.length, depth: 0 };
  const known = sizes.get(node);
  if (known !== undefined) return known;
  const size = { values: 1, characters: 0, depth: 1 };
  for (const [key, child] of node.kind === "list" ? node.items.entries() : node.entries) {
    const inner = sizeOf(child.node);
    size.values += inner.values;
    size.characters += inner.characters + (typeof key === "string" ? key.length : 0);
    size.depth = Math.max(size.depth, inner.depth + 1);
  }
  sizes.set(node, size);
  return size;
};

export class Budget {
  readonly #left: Record<Resource, number> = { ...STACK_LIMITS };

  /** Throws `invalid`, with `place` as the field, if less than this amount is left. */
  require(resource: Resource, amount: number, place: string): void {
    if (amount <= this.#left[resource]) return;
    const reason = `the stack has more than ${STACK_LIMITS[resource]} ${UNITS[resource]}`;
    throw fieldError("invalid", place || "file", reason, "Make it smaller, or split it into several stacks");
  }

  /** Like `require`, and takes the amount. */
  spend(resource: Resource, amount: number, place: string): void {
    this.require(resource, amount, place);
    this.#left[resource] -= amount;
  }

  spendOn(node: Node, place: string): void {
    const { values, characters } = sizeOf(node);
    this.spend("values", values, place);
    this.spend("characters", characters, place);
  }
}

/** Limits the bytes that all calls of `readFile` return together. */
export const withReadLimit = (readFile: (path: string) => Buffer): ((path: string) => Buffer) => {
  let left = MAX_READ_BYTES;
  return (path) => {
    left -= OPEN_BYTES;
    const bytes = left < 0 ? Buffer.alloc(0) : readFile(path);
    left -= bytes.length;
    if (left >= 0) return bytes;
    throw Object.assign(
      new Error(`the files of the stack are too many, or have more than ${MAX_READ_BYTES >> 20} MiB`),
      {
        code: "EFBIG",
      },
    );
  };
};
