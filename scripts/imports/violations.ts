// Applies the import rules. Each violation says what to do instead.
import { wrongLayers } from "./layers.ts";
import {
  ALLOWED,
  BANS,
  COMMAND_LISTS,
  FOUNDATION,
  IMPURE_BELOW_PURE,
  ONLY_IMPORTERS,
  PURE,
  WITHOUT_MODEL,
} from "./rules.ts";
import { type Source, within } from "./sources.ts";

const FOLDERS = Object.keys(ALLOWED).sort((a, b) => b.length - a.length);

const wrongFolders = ({ path, files }: Source): string[] => {
  const folder = FOLDERS.find((each) => within(path, [each]));
  if (folder === undefined) return [`${path}: its folder has no import rule. Add one to scripts/imports/rules.ts`];
  const allowed = [...(within(path, WITHOUT_MODEL) ? ["base"] : FOUNDATION), ...ALLOWED[folder]!];
  return files
    .filter((file) => !within(file, [folder, ...allowed]))
    .map((file) => `${path}: imports ${file}. ${folder} may import only ${allowed.join(", ")}`);
};

const wrongImporters = ({ path, files, packages }: Source): string[] =>
  Object.entries(ONLY_IMPORTERS)
    .filter(([target]) => [...files, ...packages].some((imported) => within(imported, [target])))
    .filter(([target, importers]) => !within(path, [target, ...importers]))
    .map(([target, importers]) => `${path}: imports ${target}. Only ${importers.join(", ")} may`);

const sideEffects = ({ path, text, files }: Source): string[] => {
  if (!within(path, PURE) || within(path, IMPURE_BELOW_PURE)) return [];
  const code = text.replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, "");
  const used = BANS.flatMap(([pattern, reason]) => {
    const found = pattern.exec(code);
    return found === null ? [] : [`${path}: ${reason} (found ${found[0]})`];
  });
  const calls = files.filter((file) => within(file, ["base/linux"]));
  return [...used, ...calls.map((file) => `${path}: pure code can't import ${file}. Accept the data as an argument`)];
};

const importedCommands = (sources: readonly Source[]): string[] => {
  const tsctl = sources.filter(({ path }) => within(path, ["tsctl"]) && !COMMAND_LISTS.includes(path));
  const commands = new Set(tsctl.filter(({ text }) => /: Verb\b|\.command\(/.test(text)).map(({ path }) => path));
  return tsctl.flatMap(({ path, files }) =>
    files
      .filter((file) => commands.has(file))
      .map((file) => `${path}: imports the command ${file}. Move what both need into a file without a command`),
  );
};

/** Finds at least one cycle in each group of files that import each other. */
const cycles = (sources: readonly Source[]): string[] => {
  const unvisited = new Map(sources.map(({ path, files }) => [path, files]));
  const visit = (path: string, trail: readonly string[]): string[] => {
    if (trail.includes(path)) {
      const cycle = [...trail.slice(trail.indexOf(path)), path].join(" → ");
      return [`import cycle: ${cycle}. Move what they share into a file that imports none of them`];
    }
    const files = unvisited.get(path) ?? [];
    unvisited.delete(path);
    return files.flatMap((file) => visit(file, [...trail, path]));
  };
  return sources.flatMap(({ path }) => visit(path, []));
};

/** @param sources without tests, which may import everything */
export const violationsOf = (sources: readonly Source[]): string[] => [
  ...sources.flatMap((source) => [...wrongFolders(source), ...wrongImporters(source), ...sideEffects(source)]),
  ...sources.flatMap(wrongLayers),
  ...importedCommands(sources),
  ...cycles(sources),
];
