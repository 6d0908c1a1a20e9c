// The syntax of YAML as Docker's tools read it. Their parser (go-yaml) allows more than the standard, and people rely on that.
// The stages of the package `yaml` are run one by one, to adapt the tokens and to check limits before the costly stages.
import { Composer, CST, type Document, Lexer, LineCounter, Parser } from "yaml";
import { fieldError, MAX_SHOWN_ISSUES, throwIfInvalid } from "#base/errors.ts";
import { type Budget, checkDepth } from "#specs/stack/budget.ts";
import { type Place, placeText } from "#specs/stack/place.ts";

const REMEDY = "Correct the YAML";

type LexerStep = "parseFlowCollection" | "parseQuotedScalar" | "pushIndicators";
/** The package has no option for this. Its version is pinned, and yaml-syntax.test.ts fails if these members change. */
type LexerInternals = Record<LexerStep, () => Generator<string, unknown>> & {
  indentNext: number;
  peek(length: number): string;
};

/** A lexer for which lines within brackets and quotes need no indentation. */
const lenientLexer = (): Lexer => {
  const lexer = new Lexer();
  const internals = lexer as unknown as LexerInternals;
  for (const name of ["parseFlowCollection", "parseQuotedScalar"] as const) {
    const step = internals[name];
    internals[name] = function* () {
      const required = internals.indentNext;
      internals.indentNext = 0;
      const next = yield* step.call(internals);
      internals.indentNext = required;
      return next;
    };
  }
  const { pushIndicators } = internals;
  internals.pushIndicators = function* () {
    // The dash in `[wget, -O, -]` is a word.
    return ["-,", "-]", "-}"].includes(internals.peek(2)) ? 0 : yield* pushIndicators.call(internals);
  };
  return lexer;
};

const countLineEnds = (text: string): number => {
  let count = 0;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) count++;
  return count;
};

const SIGNS: ReadonlySet<string> = new Set(":-?,[{");

/** Splits the text into tokens, and replaces those that only go-yaml accepts. */
const tokenize = (text: string, file: string, budget: Budget): string[] => {
  // Line ends also cost time within a long string, which is a single token.
  budget.spend("tokens", countLineEnds(text), file);
  const tokens: string[] = [];
  for (const token of lenientLexer().lex(text)) {
    if (token !== "\n") budget.spend("tokens", 1, file);
    const isContent = tokens.at(-1) === CST.SCALAR;
    if (!isContent && SIGNS.has(token)) budget.spend("signs", 1, file);
    if (token.startsWith("#") && [",", "[", "{"].includes(tokens.at(-1) ?? "")) tokens.push(" ");
    if (isContent || !token.startsWith('"')) tokens.push(token);
    else tokens.push(token.replace(/\\[\\']/g, (sequence) => (sequence === "\\'" ? "'" : sequence)));
  }
  return tokens;
};

type Span = { readonly start: number; readonly end: number };
type Structure = {
  readonly parts: CST.Token[];
  /** The strings in quotes that have several lines. */
  readonly longStrings: Span[];
  /** The offsets of brackets that are never closed. */
  readonly unclosed: number[];
};

const parseTokens = (tokens: readonly string[], parser: Parser, placeAt: (offset: number) => Place): Structure => {
  const found: Structure = { parts: [], longStrings: [], unclosed: [] };
  const place = (): string => placeText(placeAt(parser.offset));
  let errors = 0;
  for (const [i, token] of tokens.entries()) {
    const sign = tokens[i - 1] === CST.SCALAR ? "" : token[0];
    if (sign === "[" || sign === "{") found.unclosed.push(parser.offset);
    else if (sign === "]" || sign === "}") found.unclosed.pop();
    else if ((sign === '"' || sign === "'") && token.includes("\n"))
      found.longStrings.push({ start: parser.offset, end: parser.offset + token.length });
    for (const part of parser.next(token))
      if (part.type !== "error" || ++errors <= MAX_SHOWN_ISSUES) found.parts.push(part);
    // The stack also has the document and a scalar.
    checkDepth(parser.stack.length - 2, place);
  }
  found.parts.push(...parser.end());
  return found;
};

/** A composer that keeps only the first errors and no warnings: each has a stack trace, and a file can have one for each byte. */
const limitedComposer = (): Composer => {
  // Without `strict`, a comment needs no space after a quote or bracket.
  const composer = new Composer({ uniqueKeys: false, strict: false });
  const internals = composer as unknown as {
    onError(at: unknown, code: string, text: string, isWarning?: boolean): void;
  };
  const { onError } = internals;
  let errors = 0;
  internals.onError = (at, code, text, isWarning) => {
    if (!isWarning && ++errors <= MAX_SHOWN_ISSUES) onError(at, code, text);
  };
  return composer;
};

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

/** Each has a schema of its own, which takes much more memory than its three dashes. */
export const MAX_DOCUMENTS = 1_000;

export type Syntax = { readonly documents: readonly Document.Parsed[]; placeAt(offset: number): Place };

/** Throws `invalid` with the lines of the first problems. */
export const parseSyntax = (written: string, file: string, budget: Budget): Syntax => {
  const text = written.replace(/\r\n?/g, "\n");
  const lines = new LineCounter();
  lines.addNewLine(0);
  const placeAt = (offset: number): Place => {
    const { line, col } = lines.linePos(offset);
    return { file, line, column: col };
  };
  const { parts, longStrings, unclosed } = parseTokens(
    tokenize(text, file, budget),
    new Parser(lines.addNewLine),
    placeAt,
  );
  if (parts.filter(({ type }) => type === "document").length > MAX_DOCUMENTS)
    throw fieldError("invalid", file || "file", `it has more than ${MAX_DOCUMENTS} documents`, "Merge some of them");
  const documents = [...limitedComposer().compose(parts, true, text.length)];
  let errors = documents.flatMap((document) => document.errors).map(({ pos, message }) => ({ at: pos[0], message }));
  // A missing quote or bracket swallows the following lines, and the parser only complains about those.
  const first = Math.min(...errors.map(({ at }) => at));
  const runaway = longStrings.find(({ end }) => errors.some(({ at }) => at === end));
  if (runaway !== undefined && first >= runaway.start)
    errors = [{ at: runaway.start, message: "the quote is not closed, or text follows the closing one" }];
  else if (unclosed[0] !== undefined && first >= unclosed[0])
    errors = [{ at: unclosed[0], message: "the bracket is not closed" }];
  const issues = errors.map(({ at, message }) => ({ field: placeText(placeAt(at)), reason: message, remedy: REMEDY }));
  if (issues.length > 0) throwIfInvalid("The stack file", issues, lookalikes(text));
  return { documents, placeAt };
};
