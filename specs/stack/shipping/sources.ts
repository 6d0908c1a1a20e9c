// Finds the bind mounts of a stack whose sources are on the user's machine, beside the stack file.

import type { Mount } from "#proto/gen/types.ts";
import { isScratch } from "#proto/model/data.ts";
import { isGlobal } from "#proto/model/service.ts";
import { relativePath } from "#specs/stack/paths.ts";
import { addIssue, isNothing, oneOf, type Value, valueAt } from "#specs/stack/reader.ts";
import { writtenSource } from "#specs/stack/service/mounts.ts";
import { mountsOf, type StackService } from "#specs/stack/service/stack-service.ts";

/** The values of `x-ship`. */
const CHOICES = { "read-only": "read-only", volume: "volume", copy: "copy", bind: "bind" } as const;
export type Choice = keyof typeof CHOICES;

export type Use = { readonly service: StackService; readonly mount: Mount; readonly at: Value };

export type Source = {
  readonly absolute: string;
  /** Such as "./conf" or "../shared". */
  readonly path: string;
  /** The place of the first use. */
  readonly at: Value;
  readonly uses: readonly Use[];
};

/** Without empty names and dots, which the target of a config must not have. */
export const plainPath = (path: string): string =>
  `/${path
    .split("/")
    .filter((name) => name !== "" && name !== ".")
    .join("/")}`;

export const isBelow = (path: string, folder: string): boolean => path.startsWith(folder === "/" ? "/" : `${folder}/`);

/** All sources of bind mounts. One with a template is only known on the node. */
export const bindSources = (services: readonly StackService[], directory: string): Source[] => {
  const all = services.flatMap((service) =>
    mountsOf(service).flatMap(({ item: mount, at }) =>
      mount.type === "bind" && mount.source.startsWith("/") && !mount.source.includes("{{")
        ? { service, mount, at: at! }
        : [],
    ),
  );
  // Remedies rewrite the first use, so that must be no `volumes_from`.
  const rank = ({ at }: Use): number => Number(writtenSource(at) === undefined);
  return [...Map.groupBy(all, ({ mount }) => plainPath(mount.source))].map(([absolute, found]) => {
    const uses = found.toSorted((a, b) => rank(a) - rank(b));
    return { absolute, path: relativePath(directory, absolute), at: uses[0]!.at, uses };
  });
};

/** Whether a mount names it by a relative path, or has `x-ship`. */
export const isLocal = ({ uses }: Source): boolean =>
  uses.some(({ at }) => writtenSource(at)?.startsWith("~") === false || !isNothing(valueAt(at, "x-ship")));

/** The choice of one mount holds for all mounts of the source, because they must see the same files. */
export const choiceOf = ({ path, uses }: Source): Choice | undefined => {
  let first: Choice | undefined;
  for (const use of uses) {
    const at = valueAt(use.at, "x-ship");
    const choice = oneOf<Choice | undefined>(at, CHOICES, undefined);
    first ??= choice;
    if (choice !== undefined && choice !== first)
      addIssue(at!, `another mount of ${path} has x-ship: ${first}`, "Choose the same for both");
  }
  return first ?? (uses.some(({ mount }) => mount.sameOnAllNodes) ? "bind" : undefined);
};

export const isWritten = ({ uses }: Source): boolean => uses.some(({ mount }) => !mount.readOnly);

/** Whether it only takes logs, caches and the like, and no two services need it to meet on a node. */
export const isForScratch = ({ uses }: Source): boolean => {
  const placed = new Set(uses.flatMap(({ service }) => (isGlobal(service.spec) ? [] : service)));
  return placed.size <= 1 && uses.every(({ mount }) => mount.readOnly || isScratch(plainPath(mount.target)));
};

/** The absolute paths in the source that no container sees, because its service mounts something else there. */
export const hiddenIn = ({ absolute, uses }: Source): string[] => {
  const [first = [], ...others] = uses.map(({ service, mount }) => {
    const outer = plainPath(mount.target);
    return mountsOf(service)
      .map(({ item }) => plainPath(item.target))
      .flatMap((target) => (isBelow(target, outer) ? plainPath(`${absolute}/${target.slice(outer.length)}`) : []));
  });
  return first.filter((path) => others.every((hidden) => hidden.includes(path)));
};

const inYaml = (path: string): string => (/^[\w./~-]+$/.test(path) ? path : JSON.stringify(path));

/** Its first mount in the long syntax, for remedies. Most files have the short one, which has no place for a choice. */
export const withChoice = ({ path, at, uses: [first] }: Source, choice: Choice): string => {
  const { target, readOnly } = first!.mount;
  // The mount may be in a file of another folder.
  const source = inYaml(writtenSource(at) ?? path);
  return `{ type: bind, source: ${source}, target: ${inYaml(target)}, ${readOnly ? "read_only: true, " : ""}x-ship: ${choice} }`;
};
