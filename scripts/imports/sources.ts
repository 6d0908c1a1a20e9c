// Source files and what they import.
import { posix } from "node:path";

export type Source = {
  /** From the project's folder. */
  readonly path: string;
  readonly text: string;
  /** The paths of imported files. Imports of types, and those that run later, count too. */
  readonly files: readonly string[];
  readonly packages: readonly string[];
};

export const within = (path: string, folders: readonly string[]): boolean =>
  folders.some((folder) => path === folder || path.startsWith(`${folder}/`));

export const isTest = (path: string): boolean => /\.test\.ts$|\/testing\//.test(path);

export const sourceOf = (path: string, text: string): Source => {
  // A path into node_modules names a file of a package.
  const targets = [...text.matchAll(/\b(?:from |import |import\(\s*)"([^"\s]+)"/g)].map(([, target]) =>
    target!.replace(/^[./]+node_modules\//, ""),
  );
  const { own = [], packages = [] } = Object.groupBy(new Set(targets), (t) => (/^[#.]/.test(t) ? "own" : "packages"));
  const files = own.map((target) => (target.startsWith("#") ? target.slice(1) : posix.join(path, "..", target)));
  return { path, text, files, packages };
};
