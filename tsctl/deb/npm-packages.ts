// Finds installed npm packages. In a checkout they are below the project. In other installations, npm puts them beside it.
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

export type PackageJson = {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
};

export const packageJsonOf = (folder: string): PackageJson =>
  JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));

/** Where Node.js would find the package `name` from `folder`. */
export const findPackage = (folder: string, name: string): string | undefined => {
  const path = join(folder, "node_modules", name);
  if (existsSync(join(path, "package.json"))) return path;
  return dirname(folder) === folder ? undefined : findPackage(dirname(folder), name);
};

const neededBy = ({ dependencies = {}, peerDependencies = {}, peerDependenciesMeta = {} }: PackageJson): string[] => [
  ...Object.keys(dependencies),
  ...Object.keys(peerDependencies).filter((name) => !peerDependenciesMeta[name]?.optional),
];

/**
 * Finds packages and all that they depend on, except for optional dependencies. Returns their folders by the paths that
 * they get in a new node_modules. A second version of a package is placed below the package that needs it.
 */
export const withDependencies = (root: string, names: readonly string[]): ReadonlyMap<string, string> => {
  const placed = new Map<string, string>();
  const wanted = names.map((name) => ({ name, from: root, parent: "" }));
  for (const { name, from, parent } of wanted) {
    const folder = findPackage(from, name);
    if (folder === undefined) throw new Error(`the npm package ${name} is missing in ${root}`);
    if (placed.get(name) === folder) continue;
    const place = placed.has(name) ? `${parent}/node_modules/${name}` : name;
    placed.set(place, folder);
    for (const dependency of neededBy(packageJsonOf(folder)))
      wanted.push({ name: dependency, from: folder, parent: place });
  }
  return placed;
};
