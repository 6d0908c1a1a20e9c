// Parses templates of Go's text/template, which Docker uses for `--format` and in services. All actions are supported
// except `define`, `template` and `block`. Reference: https://pkg.go.dev/text/template
import { TemplateError } from "./error.ts";

/** An expression, with its position in the source for errors. */
export type Expression = { readonly at: number } & (
  | { readonly kind: "literal"; readonly value: unknown }
  /** "$" is the data of the template, and "." the present item of `range` or value of `with`. */
  | { readonly kind: "variable"; readonly name: string }
  | { readonly kind: "field"; readonly of: Expression; readonly name: string }
  | { readonly kind: "call"; readonly name: string; readonly args: readonly Expression[] }
);

/** The value of an action, and the variables that it sets: `$x := …`, `$x = …` or `$key, $value := …`. */
export type Pipeline = {
  readonly variables: readonly string[];
  readonly declares: boolean;
  readonly value: Expression;
};

export type Node = { readonly at: number } & (
  | { readonly kind: "text"; readonly text: string }
  | { readonly kind: "print"; readonly pipeline: Pipeline }
  | {
      readonly kind: "if" | "with" | "range";
      readonly pipeline: Pipeline;
      readonly body: Template;
      readonly otherwise: Template;
    }
  | { readonly kind: "break" | "continue" }
);
export type Template = readonly Node[];

type Token = {
  readonly kind: "string" | "number" | "variable" | "field" | "word" | "symbol";
  readonly text: string;
  readonly at: number;
  /** There is no space before it. */
  readonly isGlued: boolean;
};
type Action = { readonly at: number; readonly tokens: readonly Token[] };
type Piece = string | Action;

/** Go's fields have no "-" and don't begin with a digit. Here labels and items of lists can be written like fields. */
const TOKENS: readonly [Token["kind"], RegExp][] = [
  ["string", /"(?:[^"\\\n]|\\.)*"|`[^`]*`/y],
  ["number", /[+-]?\d[\w.]*/y],
  ["variable", /\$\w*/y],
  ["field", /\.\w+(?:-\w+)*/y],
  ["word", /[a-zA-Z_]\w*/y],
  ["symbol", /:=|[.=|(),]/y],
];
const OPENING = /\{\{(?:-(?=\s))?/g;
const CLOSING = /\s+-\}\}|\s*\}\}/y;
const COMMENT = /\s*\/\*.*?\*\/(\s+-\}\}|\s*\}\})/sy;
const SPACE = /\s*/y;

const matchAt = (pattern: RegExp, source: string, at: number): RegExpExecArray | null => {
  pattern.lastIndex = at;
  return pattern.exec(source);
};

const tokenAt = (source: string, at: number, isGlued: boolean): Token => {
  for (const [kind, pattern] of TOKENS) {
    const found = matchAt(pattern, source, at);
    if (found !== null) return { kind, text: found[0], at, isGlued };
  }
  const isQuote = /["'`]/.test(source[at]!);
  throw new TemplateError(at, isQuote ? 'a text needs double quotes: "…"' : `unexpected ${JSON.stringify(source[at])}`);
};

/** Splits the source into texts and actions. `{{-` and `-}}` remove the space before and after an action. */
const split = (source: string): Piece[] => {
  const pieces: Piece[] = [];
  let from = 0;
  let isTrimmed = false;
  const addText = (text: string, trimsEnd: boolean): void => {
    const begun = isTrimmed ? text.trimStart() : text;
    pieces.push(trimsEnd ? begun.trimEnd() : begun);
  };
  for (let opening = matchAt(OPENING, source, 0); opening !== null; opening = matchAt(OPENING, source, from)) {
    const start = opening.index;
    addText(source.slice(from, start), opening[0].endsWith("-"));
    let at = start + opening[0].length;
    const tokens: Token[] = [];
    const comment = matchAt(COMMENT, source, at);
    let closing = comment ?? matchAt(CLOSING, source, at);
    for (; closing === null; closing = matchAt(CLOSING, source, at)) {
      const space = matchAt(SPACE, source, at)![0].length;
      if (at + space >= source.length) throw new TemplateError(start, "it is not closed: }} is missing");
      const token = tokenAt(source, at + space, space === 0 && tokens.length > 0);
      tokens.push(token);
      at = token.at + token.text.length;
    }
    if (comment === null) pieces.push({ at: start, tokens });
    from = closing.index + closing[0].length;
    isTrimmed = (closing[1] ?? closing[0]).endsWith("-}}");
  }
  addText(source.slice(from), false);
  return pieces;
};

/** The tokens of an action. */
class Reader {
  readonly #action: Action;
  #index = 0;

  constructor(action: Action) {
    this.#action = action;
  }

  peek(ahead = 0): Token | undefined {
    return this.#action.tokens[this.#index + ahead];
  }

  next(): Token | undefined {
    return this.#action.tokens[this.#index++];
  }

  /** The next token, if it is one of these. */
  take(...texts: string[]): Token | undefined {
    return texts.includes(this.peek()?.text ?? "") ? this.next() : undefined;
  }

  /** The position of the next token. */
  at(): number {
    return (this.peek() ?? this.#action.tokens.at(-1))?.at ?? this.#action.at;
  }

  finish(): void {
    const rest = this.peek();
    if (rest !== undefined) throw new TemplateError(rest.at, `unexpected ${rest.text}`);
  }
}

const CONSTANTS: Readonly<Record<string, unknown>> = { true: true, false: false, nil: undefined };

const unquote = ({ text, at }: Token): string => {
  if (text.startsWith("`")) return text.slice(1, -1);
  try {
    return JSON.parse(text);
  } catch {
    throw new TemplateError(at, `${text} has an unknown escape`);
  }
};

const numberOf = ({ text, at }: Token): number => {
  const value = Number(text);
  if (Number.isNaN(value)) throw new TemplateError(at, `${text} is not a number`);
  return value;
};

type Control = "if" | "with" | "range";

class Parser {
  readonly #pieces: readonly Piece[];
  readonly #functions: ReadonlySet<string>;
  /** The variables that can be used here. */
  readonly #variables = new Set(["$"]);
  /** The same in the order of their declaration, so that the end of a block can remove its own. */
  readonly #declared: string[] = [];
  #index = 0;
  /** The position of the last action. */
  #at = 0;
  #ranges = 0;

  constructor(source: string, functions: ReadonlySet<string>) {
    this.#pieces = split(source);
    this.#functions = functions;
  }

  template(): Template {
    const { nodes, end } = this.#block();
    if (end !== undefined) throw new TemplateError(end.at(), `unexpected ${end.peek()!.text}`);
    return nodes;
  }

  /** @return the nodes before the next `else` or `end`, and that action. Undefined at the end of the source */
  #block(): { readonly nodes: Template; readonly end: Reader | undefined } {
    const nodes: Node[] = [];
    while (this.#index < this.#pieces.length) {
      const piece = this.#pieces[this.#index++]!;
      if (typeof piece === "string") {
        if (piece !== "") nodes.push({ kind: "text", text: piece, at: this.#at });
        continue;
      }
      this.#at = piece.at;
      const read = new Reader(piece);
      if (["else", "end"].includes(read.peek()?.text ?? "")) return { nodes, end: read };
      nodes.push(this.#action(read));
    }
    return { nodes, end: undefined };
  }

  #action(read: Reader): Node {
    const refused = read.take("define", "template", "block");
    if (refused !== undefined) throw new TemplateError(refused.at, `${refused.text} is not supported`);
    const control = read.take("if", "with", "range");
    if (control !== undefined) return this.#control(read, control.text as Control, control.at);
    const exit = read.take("break", "continue");
    if (exit === undefined) return { kind: "print", pipeline: this.#pipeline(read), at: this.#at };
    if (this.#ranges === 0) throw new TemplateError(exit.at, `${exit.text} is outside of a range`);
    read.finish();
    return { kind: exit.text as "break" | "continue", at: exit.at };
  }

  /** Reads the rest of `{{if …}}…{{else if …}}…{{else}}…{{end}}`. */
  #control(read: Reader, kind: Control, at: number): Node {
    const outer = this.#declared.length;
    const pipeline = this.#pipeline(read, kind === "range");
    if (kind === "range") this.#ranges++;
    const { nodes: body, end } = this.#block();
    if (kind === "range") this.#ranges--;
    if (end === undefined) throw new TemplateError(at, `${kind} has no {{end}}`);
    const otherwise = this.#otherwise(end, at);
    for (const name of this.#declared.splice(outer)) this.#variables.delete(name);
    return { kind, pipeline, body, otherwise, at };
  }

  /** Reads `{{end}}`, or `{{else}}` and what follows it. */
  #otherwise(read: Reader, at: number): Template {
    const isEnd = read.next()!.text === "end";
    const next = isEnd ? undefined : read.take("if", "with");
    // Both share one {{end}}.
    if (next !== undefined) return [this.#control(read, next.text as Control, next.at)];
    read.finish();
    if (isEnd) return [];
    const { nodes, end } = this.#block();
    if (end?.next()?.text !== "end") throw new TemplateError(end?.at() ?? at, "else has no {{end}}");
    end.finish();
    return nodes;
  }

  #pipeline(read: Reader, isRange = false): Pipeline {
    const variables = this.#assigned(read, isRange);
    const declares = variables.length > 0 && read.next()!.text === ":=";
    const value = this.#piped(read);
    read.finish();
    if (declares) for (const name of variables) this.#declare(name);
    return { variables, declares, value };
  }

  #declare(name: string): void {
    if (!this.#variables.has(name)) this.#declared.push(name);
    this.#variables.add(name);
  }

  /** Reads the variables before ":=" or "=". Only `range` can set two. */
  #assigned(read: Reader, isRange: boolean): string[] {
    const isPair = isRange && read.peek(1)?.text === ",";
    const sign = read.peek(isPair ? 3 : 1)?.text ?? "";
    if (read.peek()?.kind !== "variable" || ![":=", "="].includes(sign)) return [];
    const names = [read.next()!];
    if (isPair) {
      read.next();
      names.push(read.next()!);
    }
    for (const { text, at } of names)
      if (sign === "=" && !this.#variables.has(text)) throw new TemplateError(at, `there is no variable ${text}`);
    return names.map(({ text }) => text);
  }

  /** Reads `a | b | c`. Each value becomes the last argument of the next function. */
  #piped(read: Reader): Expression {
    let value = this.#command(read);
    while (read.take("|") !== undefined) value = this.#command(read, value);
    return value;
  }

  #command(read: Reader, piped?: Expression): Expression {
    const first = read.peek();
    if (first?.kind !== "word" || Object.hasOwn(CONSTANTS, first.text)) {
      if (piped !== undefined) throw new TemplateError(read.at(), "a function must follow |");
      return this.#operand(read);
    }
    if (!this.#functions.has(first.text))
      throw new TemplateError(first.at, `there is no function ${first.text}. Use ${[...this.#functions].join(", ")}`);
    read.next();
    const args: Expression[] = [];
    while (read.peek() !== undefined && !["|", ")"].includes(read.peek()!.text)) args.push(this.#operand(read));
    if (piped !== undefined) args.push(piped);
    return { kind: "call", name: first.text, args, at: first.at };
  }

  /** Reads a value with its fields, such as `.A.B`, `$x.A` or `(index .List 0).A`. */
  #operand(read: Reader): Expression {
    let value = this.#value(read);
    while (read.peek()?.kind === "field" && read.peek()!.isGlued) {
      const { text, at } = read.next()!;
      value = { kind: "field", of: value, name: text.slice(1), at };
    }
    return value;
  }

  #value(read: Reader): Expression {
    const at = read.at();
    const token = read.next();
    const literal = (value: unknown): Expression => ({ kind: "literal", value, at });
    if (token === undefined) throw new TemplateError(at, "a value is missing");
    if (token.kind === "string") return literal(unquote(token));
    if (token.kind === "number") return literal(numberOf(token));
    if (token.kind === "word" && Object.hasOwn(CONSTANTS, token.text)) return literal(CONSTANTS[token.text]);
    if (token.kind === "field")
      return { kind: "field", of: { kind: "variable", name: ".", at }, name: token.text.slice(1), at };
    if (token.text === ".") return { kind: "variable", name: ".", at };
    if (token.kind === "variable") {
      if (!this.#variables.has(token.text)) throw new TemplateError(at, `there is no variable ${token.text}`);
      return { kind: "variable", name: token.text, at };
    }
    if (token.text === "(") {
      const value = this.#piped(read);
      if (read.take(")") === undefined) throw new TemplateError(at, "the parenthesis is not closed");
      return value;
    }
    throw new TemplateError(at, `unexpected ${token.text}`);
  }
}

/**
 * Parses a template. Throws TemplateError.
 * @param functions the names of the functions that it can call, besides `and` and `or`
 */
export const parseTemplate = (source: string, functions: Iterable<string>): Template =>
  new Parser(source, new Set(["and", "or", ...functions])).template();
