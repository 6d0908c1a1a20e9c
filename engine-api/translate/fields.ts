// Reads the JSON of requests by Docker's rules: names of fields ignore the case, and null means the same as an absent field.
import { fieldError } from "#base/errors.ts";

/** An object of a request. The functions throw `invalid`, with the path of the field, if it has another type. */
export type Fields = {
  /** "" if the field is absent. */
  text(name: string): string;
  /** An integer, or 0 if the field is absent. */
  integer(name: string): number;
  /** An integer, or undefined if the field is absent. */
  optionalInteger(name: string): number | undefined;
  number(name: string): number;
  /** false if the field is absent. */
  flag(name: string): boolean;
  optionalFlag(name: string): boolean | undefined;
  /** A list of texts. Empty if the field is absent. */
  texts(name: string): string[];
  /** A list of texts, or one text, which is a list of one. Undefined if the field is absent. */
  command(name: string): string[] | undefined;
  /** Empty if the field is absent. */
  integers(name: string): number[];
  /** An object whose values are texts, such as labels. Empty if the field is absent. */
  map(name: string): Record<string, string>;
  /** Without any fields if it is absent. */
  object(name: string): Fields;
  objects(name: string): Fields[];
  /** An object with any names and objects as values, such as the networks of a container. */
  entries(name: string): [string, Fields][];
  has(name: string): boolean;
  /** Of any type. Undefined if the field is absent. */
  value(name: string): unknown;
  /** The whole object, as it was sent. */
  readonly sent: Readonly<Record<string, unknown>>;
  /** The path of a field, for errors: "IPAM.Config[0].Subnet". */
  path(name: string): string;
};

type Value = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Value =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** @param at the path of the object in the request; empty for the whole body */
export const fieldsOf = (value: Value, at = ""): Fields => {
  const names = new Map(Object.keys(value).map((name) => [name.toLowerCase(), name]));
  // Each setting asks for the objects on its path, and reading one takes time for each of its fields.
  const children = new Map<string, Fields>();
  const path = (name: string): string => (at === "" ? name : `${at}.${name}`);
  const get = (name: string): unknown => {
    const found = Object.hasOwn(value, name) ? value[name] : value[names.get(name.toLowerCase()) ?? ""];
    return found ?? undefined;
  };
  const wrong = (name: string, expected: string) =>
    fieldError("invalid", path(name), `${JSON.stringify(get(name))?.slice(0, 100)} is not ${expected}`, "Correct it");

  /** Returns the value if `accepts` is true for it, or undefined if the field is absent. */
  const typed = <T>(name: string, expected: string, accepts: (found: unknown) => found is T): T | undefined => {
    const found = get(name);
    if (found === undefined || accepts(found)) return found;
    throw wrong(name, expected);
  };
  const isText = (found: unknown): found is string => typeof found === "string";
  const isInteger = (found: unknown): found is number => Number.isSafeInteger(found);
  const isNumber = (found: unknown): found is number => typeof found === "number";
  const isFlag = (found: unknown): found is boolean => typeof found === "boolean";
  const isTexts = (found: unknown): found is string[] => Array.isArray(found) && found.every(isText);
  const isMap = (found: unknown): found is Record<string, string | null> =>
    isObject(found) && Object.values(found).every((text) => text === null || isText(text));
  const isObjects = (found: unknown): found is Value[] => Array.isArray(found) && found.every(isObject);
  const isEntries = (found: unknown): found is Record<string, Value | null> =>
    isObject(found) && Object.values(found).every((entry) => entry === null || isObject(entry));

  const isIntegers = (found: unknown): found is number[] => Array.isArray(found) && found.every(isInteger);
  const isCommand = (found: unknown): found is string | string[] => isText(found) || isTexts(found);

  const optionalInteger = (name: string) => typed(name, "an integer", isInteger);
  const optionalFlag = (name: string) => typed(name, "true or false", isFlag);
  return {
    text: (name) => typed(name, "a text", isText) ?? "",
    integer: (name) => optionalInteger(name) ?? 0,
    optionalInteger,
    number: (name) => typed(name, "a number", isNumber) ?? 0,
    flag: (name) => optionalFlag(name) ?? false,
    optionalFlag,
    texts: (name) => [...(typed(name, "a list of texts", isTexts) ?? [])],
    command(name) {
      const command = typed(name, "a text or a list of texts", isCommand);
      return isText(command) ? [command] : command;
    },
    integers: (name) => typed(name, "a list of integers", isIntegers) ?? [],
    // docker-java sends null for a label without a value.
    map: (name) =>
      Object.fromEntries(
        Object.entries(typed(name, "an object with texts", isMap) ?? {}).map(([key, text]) => [key, text ?? ""]),
      ),
    object(name) {
      if (!children.has(name)) children.set(name, fieldsOf(typed(name, "an object", isObject) ?? {}, path(name)));
      return children.get(name)!;
    },
    objects: (name) =>
      (typed(name, "a list of objects", isObjects) ?? []).map((item, i) => fieldsOf(item, `${path(name)}[${i}]`)),
    entries: (name) =>
      Object.entries(typed(name, "an object with objects", isEntries) ?? {}).map(([key, entry]) => [
        key,
        fieldsOf(entry ?? {}, path(`${name}.${key}`)),
      ]),
    has: (name) => get(name) !== undefined,
    value: get,
    sent: value,
    path,
  };
};
