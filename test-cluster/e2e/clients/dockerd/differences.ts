// Compares an answer of tswarm with that of dockerd.

export type Answer = { readonly status: number; readonly body: unknown };

/** Values that differ between any two hosts. */
const VARYING: readonly (readonly [RegExp, string])[] = [
  [/\b(?:[0-9a-f]{64}|[0-9a-z]{25}|[0-9a-f]{12})\b/g, "ID"],
  [/^2\d{3}-\d\d-\d\dT.*/, "TIME"],
  [/^(?:[0-9a-f]{2}:){5}[0-9a-f]{2}$/, "MAC"],
  [/^\/(?:var|run|proc\/\d+)\/.*/, "PATH"],
  [/^Up .*/, "Up"],
];
const VARYING_NUMBERS = /\.(?:Pid|Created|Index)$/;

const general = (text: string): string =>
  VARYING.reduce((result, [pattern, name]) => result.replace(pattern, name), text);

/** The values by their paths. Empty ones are left out: clients read null, an empty list and an absent field alike. */
const leaves = (value: unknown, path: string): [string, unknown][] => {
  if (!value) return [];
  if (typeof value === "object")
    return Object.entries(value).flatMap(([key, item]) => leaves(item, `${path}.${general(key)}`));
  if (typeof value === "string") return [[path, general(value)]];
  return [[path, VARYING_NUMBERS.test(path) ? "NUMBER" : value]];
};

/** Programs match the first words of a message. Versions of Docker differ in their case, and in the prefix of gRPC. */
const firstWords = (message: unknown): string =>
  String(message)
    .replace(/^rpc error: .*? desc = /, "")
    .toLowerCase()
    .split(/[\s:.,]+/, 4)
    .join(" ");

/** Returns a line for each field that differs: "status: 400, not 404", with the value of tswarm first. */
export const differences = (ours: Answer, theirs: Answer): string[] => {
  const [actual, expected] = [new Map(leaves(ours, "")), new Map(leaves(theirs, ""))];
  const isSame = (path: string): boolean =>
    /\.(?:message|Error)$/.test(path)
      ? firstWords(actual.get(path)).startsWith(firstWords(expected.get(path)))
      : actual.get(path) === expected.get(path);
  return [...new Set([...expected.keys(), ...actual.keys()])]
    .filter((path) => !isSame(path))
    .map((path) => `${path.slice(1)}: ${actual.get(path) ?? "nothing"}, not ${expected.get(path) ?? "nothing"}`);
};
