// Gives steps the files that they select from contexts and from other stages.
import { Mutex } from "#base/flow-control/mutex.ts";
import { fetchFolder } from "./client-folders.ts";
import { layerTree } from "./files/layer-tree.ts";
import { digestOfMatches, type Match, select } from "./files/select.ts";
import type { Tree } from "./files/tree.ts";
import { CONTEXT } from "./plan/plan-build.ts";
import { type SelectedFiles, type Selection, type Stage, selectedBy } from "./plan/steps.ts";
import type { Snapshot, Source, StepContext } from "./steps/step-context.ts";

/** The client need not list more than this. It ends before a name that clients might read in another way. */
const listedPath = ({ path, only = "" }: Selection): string =>
  [path, only]
    .filter(Boolean)
    .join("/")
    .replace(/\/?[^/]*(?:\*\*|[[\\!]).*/s, "");

/**
 * Begins to fetch the contexts that the stages read.
 * @param sent the main context, if the client has sent it as an archive
 */
export const openSources = (
  stages: readonly Stage[],
  sent: Tree | undefined,
  build: (stage: Stage) => Promise<Snapshot>,
  { start, cache, client, signal }: Pick<StepContext, "start" | "cache" | "client" | "signal">,
): StepContext["sourceOf"] => {
  const selected = new Map<string, Promise<Match[]>>();
  const selectIn = (folder: string, tree: Tree, selection: Selection): Promise<Match[]> =>
    selected.getOrInsertComputed(JSON.stringify([folder, selection]), () =>
      select(tree, selection, "build context or excluded by .dockerignore"),
    );

  const all = stages.flatMap(({ steps }) => steps.flatMap(({ action }) => selectedBy(action)));
  const fetching = new Mutex();
  const fetch = (name: string): Promise<Tree> => {
    const selections = all.flatMap(({ origin, selection }) =>
      "folder" in origin && origin.folder === name ? selection : [],
    );
    // A step reports its own missing file.
    const neededOf = async (tree: Tree): Promise<Match[]> =>
      (await Promise.all(selections.map((selection) => selectIn(name, tree, selection).catch(() => [])))).flat();
    const paths = [...new Set(selections.map(listedPath))];
    const { contextKey: identity, noCache: isFresh } = start;
    const request = { name, paths: paths.includes("") ? [] : paths, identity, neededOf, isFresh };
    const tree = fetching.run(() => fetchFolder(client, cache, request, signal));
    tree.catch(() => {});
    return tree;
  };
  const trees = new Map<string, Promise<Tree>>(sent && [[CONTEXT, Promise.resolve(sent)]]);
  for (const { origin } of all) if ("folder" in origin) trees.getOrInsertComputed(origin.folder, fetch);

  return async ({ origin, selection }: SelectedFiles): Promise<Source> => {
    if ("folder" in origin) {
      const matches = await selectIn(origin.folder, await trees.get(origin.folder)!, selection);
      return { digest: await digestOfMatches(matches, signal), matches: async () => matches };
    }
    const { layers } = await build(origin.stage);
    let found: Promise<Match[]> | undefined;
    const matches = (): Promise<Match[]> =>
      (found ??= select(layerTree(layers), selection, "the stage or image of --from"));
    const key = cache.keyOf({ layers: layers.map((layer) => layer.key), selection });
    const { digest } = cache.find(key) ?? cache.record(key, { digest: await digestOfMatches(await matches(), signal) });
    return { digest: digest!, matches, layers };
  };
};
