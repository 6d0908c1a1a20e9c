// Splits a Dockerfile into instructions, by the rules of BuildKit. The package dockerfile-ast misses the end of here-documents, takes
// `<<` in quotes for one, and ends lines at a single CR.
import { fieldError, type TswarmError } from "#base/errors.ts";

export type Heredoc = {
  /** As the instruction has it, such as `<<-"EOF"`. */
  readonly marker: string;
  readonly name: string;
  readonly isQuoted: boolean;
  /** Its lines as they were written, with the last one that has its name. */
  readonly written: string;
  readonly content: string;
};

export type Instruction = {
  /** In upper case. */
  readonly keyword: string;
  /** Without "--". One without a value has "true". */
  readonly flags: readonly (readonly [name: string, value: string])[];
  /** What follows the flags. */
  readonly rest: string;
  readonly heredocs: readonly Heredoc[];
  /** The whole instruction in one line, without its here-documents. */
  readonly text: string;
  /** Counts from 1. */
  readonly line: number;
  readonly escapeCharacter: string;
};

const COPY_FLAGS = ["chown", "chmod", "link", "exclude"];
const FLAGS: ReadonlyMap<string, readonly string[]> = new Map([
  ["ADD", [...COPY_FLAGS, "checksum", "keep-git-dir", "unpack"]],
  ["COPY", [...COPY_FLAGS, "from", "parents"]],
  ["FROM", ["platform"]],
  ["HEALTHCHECK", ["interval", "timeout", "start-period", "start-interval", "retries"]],
  ["RUN", ["mount", "network", "security", "device"]],
  ..."ARG CMD ENTRYPOINT ENV EXPOSE LABEL MAINTAINER ONBUILD SHELL STOPSIGNAL USER VOLUME WORKDIR"
    .split(" ")
    .map((keyword): [string, string[]] => [keyword, []]),
]);
const REPEATABLE = ["exclude", "mount", "device"];
const SWITCHES = ["link", "parents", "keep-git-dir", "unpack"];
const MAY_BE_EMPTY = ["CMD", "ENTRYPOINT", "RUN"];

export const MAX_INSTRUCTIONS = 5_000;

export const wrongLine = (line: number, reason: string, remedy = "Correct the Dockerfile"): TswarmError =>
  fieldError("invalid", "dockerfile", `dockerfile parse error on line ${line}: ${reason}`, remedy);

/** The words of a JSON array. Undefined if the text is none. Throws `invalid` if it has other values than texts. */
export const jsonWords = (text: string, line: number): string[] | undefined => {
  if (!text.startsWith("[")) return undefined;
  let words: unknown[];
  try {
    words = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (words.every((word) => typeof word === "string")) return words;
  throw wrongLine(line, "the JSON array has other values than texts", "Put each value in double quotes");
};

export const splitWords = (text: string): string[] => text.split(/[ \t\v\f\r\n]+/).filter((word) => word !== "");

/** The words of "a b", or of a JSON array. */
export const wordsOf = ({ rest, line }: Instruction): string[] => jsonWords(rest, line) ?? splitWords(rest);

/** Splits at spaces outside of quotes. The words keep their quotes and escapes. */
export const quotedWords = ({ rest, escapeCharacter }: Instruction): string[] => {
  const sign = `\\${escapeCharacter}`;
  return rest.match(new RegExp(`(?:${sign}.?|'[^']*'?|"(?:${sign}.?|[^"${sign}])*"?|[^\\s'"${sign}])+`, "gs")) ?? [];
};

export const flagOf = ({ flags }: Instruction, name: string): string | undefined =>
  flags.find((flag) => flag[0] === name)?.[1];

export const flagsOf = ({ flags }: Instruction, name: string): string[] =>
  flags.flatMap((flag) => (flag[0] === name ? flag[1] : []));

const FLAG = /\s*--((?:\\.|'[^']*'|"(?:\\.|[^"\\])*"|[^\s'"\\])*)/sy;

const unquoteFlag = (word: string): string =>
  word.replace(
    /\\(.)|(['"])((?:\\.|(?!\2)[^\\])*)\2/gs,
    (_, escaped, _quote, quoted) => escaped ?? quoted.replace(/\\(.)/gs, "$1"),
  );

const readFlags = (keyword: string, text: string, line: number): Pick<Instruction, "flags" | "rest"> => {
  const flags: [string, string][] = [];
  let at = 0;
  for (FLAG.lastIndex = 0; ; FLAG.lastIndex = at) {
    const found = FLAG.exec(text);
    if (found === null) break;
    at = FLAG.lastIndex;
    if (found[1] === "") break;
    const [, name = "", value] = /^([^=]*)(?:=(.*))?$/s.exec(unquoteFlag(found[1]!))!;
    const known = FLAGS.get(keyword)!;
    if (!known.includes(name))
      throw wrongLine(line, `unknown flag: --${name}`, `${keyword} has ${known.join(", ") || "no flags"}`);
    if (!REPEATABLE.includes(name) && flags.some((flag) => flag[0] === name))
      throw wrongLine(line, `duplicate flag specified: --${name}`, "Write it once");
    if (!SWITCHES.includes(name) && value === undefined) throw wrongLine(line, `missing a value on flag: --${name}`);
    if (SWITCHES.includes(name) && !/^(?:true|false)$/i.test(value ?? "true"))
      throw wrongLine(line, `--${name} is "${value}"`, "Write true or false");
    flags.push([name, SWITCHES.includes(name) ? (value ?? "true").toLowerCase() : value!]);
  }
  return { flags, rest: text.slice(at).trim() };
};

/** Quotes and escapes match too, so that their contents are skipped. `1 << 2` is arithmetic. */
const MARKER =
  /\\.|'[^']*'|"(?:[^"\\]|\\.)*"|(?<=^|\s)\d*<<(-?)(?: +(?=["'\\]?[A-Za-z_]))?(?:(["'])([^"']+)\2|(\\?)([^\s<>|;&()'"$\\]+))(?=\s|$)/g;

/** @param next returns the following lines */
const readHeredocs = (rest: string, line: number, next: () => string | undefined): Heredoc[] =>
  [...rest.matchAll(MARKER)].flatMap(([marker, dash, quote, quoted, backslash, name = quoted]) => {
    if (name === undefined) return [];
    let [written, content] = ["", ""];
    for (let text = next(); text !== undefined; text = next()) {
      const stripped = dash === "" ? text : text.replace(/^\t+/, "");
      if (stripped === name)
        return { marker, name, isQuoted: !!(quote || backslash), written: written + text, content };
      written += `${text}\n`;
      content += `${stripped}\n`;
    }
    throw wrongLine(line, "unterminated heredoc", `End it with a line that has only ${name}, without spaces`);
  });

const readInstruction = (
  text: string,
  line: number,
  escapeCharacter: string,
  next: () => string | undefined,
): Instruction => {
  const [word] = splitWords(text);
  const keyword = word!.toUpperCase();
  if (!FLAGS.has(keyword)) throw wrongLine(line, `unknown instruction: ${word}`);
  const { flags, rest } = readFlags(keyword, text.slice(word!.length), line);
  if (rest === "" && !MAY_BE_EMPTY.includes(keyword))
    throw wrongLine(line, `${keyword} requires at least one argument`, "Complete the instruction, or remove it");
  const plain = { keyword, flags, rest, text, line, escapeCharacter, heredocs: [] };
  if (keyword === "ONBUILD") {
    const trigger = splitWords(rest)[0]!.toUpperCase();
    if (["ONBUILD", "FROM", "MAINTAINER"].includes(trigger))
      throw wrongLine(line, `${trigger} isn't allowed as an ONBUILD trigger`);
    return { ...plain, heredocs: readInstruction(rest, line, escapeCharacter, next).heredocs };
  }
  if (!["RUN", "COPY", "ADD"].includes(keyword) || jsonWords(rest, line) !== undefined) return plain;
  return { ...plain, heredocs: readHeredocs(rest, line, next) };
};

/** What follows the flags, with the lines of the here-documents. */
export const withHeredocs = ({ rest, heredocs }: Instruction): string =>
  [rest, ...heredocs.map(({ written }) => written)].join("\n");

/** The directives end at the first other line. */
const readDirectives = (lines: readonly string[]): Map<string, string> => {
  const directives = new Map<string, string>();
  for (const [i, line] of lines.entries()) {
    const [, word = "", value] = /^#\s*(syntax|escape|check)\s*=\s*(\S.*)$/i.exec(line.trim()) ?? [];
    const name = word.toLowerCase();
    if (value === undefined) break;
    if (directives.has(name)) throw wrongLine(i + 1, `only one ${name} parser directive can be used`);
    if (name === "escape" && value !== "`" && value !== "\\")
      throw wrongLine(i + 1, `invalid escape token '${value}'`, "Write ` or \\");
    if (name === "syntax" && !/(?:^|\/)docker\/dockerfile(?:-upstream)?(?:[:@\s]|$)/.test(value))
      throw fieldError("unsupported", "syntax", `tswarm can't run the frontend ${value}`, "Use docker/dockerfile:1");
    directives.set(name, value);
  }
  return directives;
};

const isSkipped = (line: string): boolean => /^\s*(?:#|$)/.test(line);

/** Throws `invalid` with the number of the line. */
export const parseDockerfile = (text: string): Instruction[] => {
  const lines = text.split(/\r*\n/);
  const escapeCharacter = readDirectives(lines).get("escape") ?? "\\";
  const instructions: Instruction[] = [];
  let at = 0;
  const next = (): string | undefined => lines[at++];
  for (let part = next(); part !== undefined; part = next()) {
    const line = at;
    let whole = "";
    for (; part !== undefined; part = next()) {
      if (isSkipped(part)) {
        if (at === line) break;
        continue;
      }
      const trimmed = part.trimEnd();
      const goesOn = trimmed.endsWith(escapeCharacter) && trimmed.at(-2) !== escapeCharacter;
      whole += goesOn ? trimmed.slice(0, -1) : part;
      if (!goesOn) break;
    }
    if (whole.trim() === "") continue;
    if (instructions.push(readInstruction(whole.trim(), line, escapeCharacter, next)) > MAX_INSTRUCTIONS)
      throw wrongLine(line, `it has more than ${MAX_INSTRUCTIONS} instructions`, "Join some of them");
  }
  return instructions;
};
