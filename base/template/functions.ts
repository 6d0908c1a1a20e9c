// The functions of Go's templates and those that Docker adds. Strings with numbers count as numbers in comparisons,
// because some fields are numbers here and strings in Docker.

/**
 * Throws an Error with the reason if the arguments are wrong. The reason does not contain them, because everybody can see
 * it, and an argument may be a secret.
 */
export type TemplateFunction = (...args: readonly unknown[]) => unknown;
export type TemplateFunctions = Readonly<Record<string, TemplateFunction>>;

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null;

/** Formats a value as Go does: `[a b]` for lists and `map[key:value]` for objects. Missing values are empty. */
export const format = (value: unknown): string => {
  if (value === undefined || value === null) return "";
  if (Array.isArray(value)) return `[${value.map(format).join(" ")}]`;
  if (!isObject(value)) return String(value);
  const keys = Object.keys(value).sort();
  return `map[${keys.map((key) => `${key}:${format(value[key])}`).join(" ")}]`;
};

/** Whether `if` executes its body: not for false, 0 and everything that is empty. */
export const isTrue = (value: unknown): boolean => (isObject(value) ? Object.keys(value).length > 0 : Boolean(value));

const textOf = (value: unknown): string => {
  if (isObject(value)) throw new Error("a list or object is not a text");
  return format(value);
};

const numberOf = (value: unknown): number => {
  const number = typeof value === "string" && value.trim() === "" ? Number.NaN : Number(value);
  if (isObject(value) || Number.isNaN(number)) throw new Error("an argument is not a number");
  return number;
};

/** The number of UTF-16 code units of a text, and of items of a list or object. */
const lengthOf = (value: unknown): number => (isObject(value) ? Object.keys(value).length : textOf(value).length);

const isEqual = (a: unknown, b: unknown): boolean => {
  if (isObject(a) || isObject(b)) throw new Error("lists and objects can't be compared");
  return a === b || format(a) === format(b);
};

const isLess = (a: unknown, b: unknown): boolean =>
  typeof a === "number" || typeof b === "number" ? numberOf(a) < numberOf(b) : textOf(a) < textOf(b);

/** Finds an item of a list, or the value of a key. Missing keys are empty. */
const itemOf = (value: unknown, key: unknown): unknown => {
  if (!isObject(value)) throw new Error("the first argument has no items");
  if (Array.isArray(value) && !(numberOf(key) in value)) throw new Error(`the list has only ${value.length} items`);
  if (Object.hasOwn(value, textOf(key))) return value[textOf(key)];
  if (typeof key === "number") throw new Error("a map has no positions. Give a key in quotes");
  return undefined;
};

/** Wider fields are refused, because a template must not fill the memory. */
const MAX_WIDTH = 1_000;
/** For functions whose result can be much larger than their arguments: characters, and items of a list. */
export const MAX_CREATED: number = 16_000_000;
const MAX_ITEMS = 1_000_000;

const hexOf = (text: string): string => {
  if (text.length > MAX_ITEMS) throw new Error("it creates too much text");
  return Buffer.from(text).toString("hex");
};

const VERB = /%([-+ 0]*)(\d*)(?:\.(\d+))?(.?)/gs;

const FORMATS: Readonly<Record<string, (value: unknown, precision: number | undefined) => string>> = {
  v: format,
  s: (value, precision) => (precision === undefined ? format(value) : textOf(value).slice(0, precision)),
  q: (value) => JSON.stringify(format(value)),
  t: (value) => format(value),
  d: (value) => String(Math.trunc(numberOf(value))),
  f: (value, precision = 6) => numberOf(value).toFixed(Math.min(precision, 100)),
  x: (value) => (typeof value === "number" ? value.toString(16) : hexOf(textOf(value))),
};

const printf: TemplateFunction = (pattern, ...values) => {
  let used = 0;
  const out = textOf(pattern).replace(
    VERB,
    (_written, flags: string, width: string, precision: string, verb: string) => {
      if (verb === "%") return "%";
      const write = FORMATS[verb];
      if (write === undefined)
        throw new Error(`verb ${used + 1} is not supported. Use %${Object.keys(FORMATS).join(", %")}`);
      if (Number(width) > MAX_WIDTH) throw new Error(`verb ${used + 1} is wider than ${MAX_WIDTH} characters`);
      if (used === values.length) throw new Error(`there is no value for verb ${used + 1}`);
      const value = values[used++];
      const text = write(value, precision === undefined ? undefined : Number(precision));
      const isSigned = "df".includes(verb) && flags.includes("+") && !text.startsWith("-");
      const signed = isSigned ? `+${text}` : text;
      if (flags.includes("-")) return signed.padEnd(Number(width));
      const isZeroed = flags.includes("0") && "dfx".includes(verb);
      if (!isZeroed) return signed.padStart(Number(width));
      const [, sign, digits] = /^([+-]?)(.*)$/s.exec(signed)!;
      return `${sign}${digits!.padStart(Number(width) - sign!.length, "0")}`;
    },
  );
  if (used < values.length) throw new Error(`it has ${values.length} values, but uses only ${used}`);
  return out;
};

/** Adds spaces between two values of which neither is a text, as Go's Print does. */
const print: TemplateFunction = (...values) =>
  values
    .map((value, i) => {
      const isSpaced = i > 0 && typeof value !== "string" && typeof values[i - 1] !== "string";
      return `${isSpaced ? " " : ""}${format(value)}`;
    })
    .join("");

/** The functions of Go, except `and` and `or`, which don't evaluate all arguments. */
export const GO_FUNCTIONS: TemplateFunctions = {
  not: (value) => !isTrue(value),
  eq: (a, ...others) => others.some((b) => isEqual(a, b)),
  ne: (a, b) => !isEqual(a, b),
  lt: (a, b) => isLess(a, b),
  le: (a, b) => !isLess(b, a),
  gt: (a, b) => isLess(b, a),
  ge: (a, b) => !isLess(a, b),
  index: (value, ...keys) => keys.reduce(itemOf, value),
  len: lengthOf,
  slice: (value, from = 0, to = undefined) => {
    const [start, end] = [numberOf(from), to === undefined ? undefined : numberOf(to)];
    return Array.isArray(value) ? value.slice(start, end) : textOf(value).slice(start, end);
  },
  print,
  printf,
  println: (...values) => `${values.map(format).join(" ")}\n`,
};

const listOf = (value: unknown): readonly unknown[] => {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value)) throw new Error("an argument is not a list");
  return value;
};

/** The functions that Docker adds for `--format`. */
export const DOCKER_FUNCTIONS: TemplateFunctions = {
  json: (value) => JSON.stringify(value ?? null),
  join: (list, separator) => {
    if (listOf(list).length * textOf(separator).length > MAX_CREATED) throw new Error("it creates too much text");
    return listOf(list).map(format).join(textOf(separator));
  },
  split: (text, separator) => {
    const items = textOf(text).split(textOf(separator), MAX_ITEMS + 1);
    if (items.length > MAX_ITEMS) throw new Error("it creates too many items");
    return items;
  },
  lower: (text) => textOf(text).toLowerCase(),
  upper: (text) => textOf(text).toUpperCase(),
  title: (text) => textOf(text).replace(/(?<![\p{L}\p{N}_'])\p{L}/gu, (letter) => letter.toUpperCase()),
  pad: (text, before, after) => {
    const spaces = (count: unknown) => " ".repeat(Math.min(numberOf(count), MAX_WIDTH));
    return textOf(text) === "" ? "" : `${spaces(before)}${textOf(text)}${spaces(after)}`;
  },
  truncate: (text, length) => textOf(text).slice(0, numberOf(length)),
};
