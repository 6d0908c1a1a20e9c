// Runs COPY, ADD and WORKDIR. They need no container and no mount: their layer is computed from the sources and the stage's files.
import { bytesOf, inPieces } from "#client/archives.ts";
import { archiveTree, isArchive } from "#node-agent/build/files/archive-tree.ts";
import { archiveOf, readContent, readSmallFile, writeContents } from "#node-agent/build/files/contents.ts";
import { copyFiles, type Owner } from "#node-agent/build/files/copy-files.ts";
import { layerTree } from "#node-agent/build/files/layer-tree.ts";
import { digestOfMatches, listFolder, type Match } from "#node-agent/build/files/select.ts";
import { Changes, type Entry, folderEntry, type Tree } from "#node-agent/build/files/tree.ts";
import { parseChmod } from "#node-agent/build/plan/chmod.ts";
import type { Copy, CopySource, Workdir } from "#node-agent/build/plan/steps.ts";
import { resolveUser } from "#node-agent/containers/runtime/oci/user.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { StoredLayer } from "#node-agent/storage/images/store.ts";
import { download } from "./download.ts";
import type { PreparedStep, Source, StepContext } from "./step-context.ts";

type Store = Pick<StepContext, "cache" | "signal">;

export const addLayer = (archive: AsyncIterable<Uint8Array>, { cache, signal }: Store): Promise<StoredLayer> =>
  cache.layers.add(bytesOf(inPieces(archive)), signal);

const layerOf = async ({ entries }: Changes, store: Store): Promise<StoredLayer | undefined> =>
  entries.size === 0 ? undefined : addLayer(archiveOf(entries), store);

const withContents = <T>({ cache, signal }: Store, fill: Parameters<typeof writeContents<T>>[2]): Promise<T> =>
  writeContents(cache.pathOf(cache.newFile()), createWriteGuard(cache.pathOf(""), signal), fill);

/** A number without a group is that of the group too. Throws `invalid` for a name that the files don't have. */
const ownerOf = async (text: string, tree: Tree): Promise<Owner> => {
  const read = async (path: string): Promise<string> => `${(await readSmallFile(tree, path)) ?? ""}\nroot:x:0:0`;
  const named = /^\d+$/.test(text) ? `${text}:${text}` : text;
  const { uid, gid } = resolveUser(named, await read("etc/passwd"), await read("etc/group"));
  return { uid, gid };
};

const sourceOf = async (source: CopySource, context: StepContext): Promise<Source> => {
  if (source.kind === "files") return context.sourceOf(source);
  if (source.kind === "text") {
    const matches = async (): Promise<Match[]> => {
      const content = await withContents(context, (add) => add([Buffer.from(source.content)]));
      const entry: Entry = {
        type: "file",
        mode: 0o644,
        uid: 0,
        gid: 0,
        mtime: new Date(),
        size: content.size,
        content,
      };
      return [{ name: source.name, entry, inside: [] }];
    };
    return { digest: context.cache.keyOf(source), matches };
  }
  const fetch = async (): Promise<Match[]> => [await download(source.url, source.checksum, context)];
  if (source.checksum !== "") return { digest: context.cache.keyOf(source), matches: fetch };
  const matches = await fetch();
  return { digest: await digestOfMatches(matches, context.signal), matches: async () => matches };
};

/** The contents of an archive as a folder. Undefined if the file is none. */
const unpacked = async ({ name, entry }: Match, store: Store): Promise<Match | undefined> => {
  if (entry.type !== "file" || !(await isArchive(readContent(entry)))) return undefined;
  const tree = await withContents(store, (add) => archiveTree(readContent(entry), add, false));
  return { name, entry: tree.get("")!, inside: await listFolder(tree, "", []) };
};

export const prepareCopy = async (
  { sources, target, chown, chmod }: Copy,
  context: StepContext,
): Promise<PreparedStep> => {
  const found: Source[] = [];
  for (const source of sources) found.push(await sourceOf(source, context));
  const unpacks = sources.map((source) => source.kind !== "text" && source.unpacks);
  return {
    inputs: { sources: found.map(({ digest }) => digest), unpacks, target, chown, chmod },
    async run(parent) {
      const changes = new Changes(layerTree(parent.layers));
      const owner = chown === "" ? undefined : await ownerOf(chown, changes);
      for (const [i, source] of found.entries())
        for (const match of await source.matches()) {
          const contents = unpacks[i] ? await unpacked(match, context) : undefined;
          const options = contents ? { replaces: true } : { chmod: parseChmod(chmod)! };
          await copyFiles(changes, contents ?? match, { target, owner, ...options });
        }
      return layerOf(changes, context);
    },
  };
};

export const prepareWorkdir = ({ path, user }: Workdir, context: StepContext): PreparedStep => ({
  inputs: { workdir: path, user },
  async run(parent) {
    const changes = new Changes(layerTree(parent.layers));
    // A later step may create the user.
    const owner = await ownerOf(user, changes).catch(() => undefined);
    changes.makeFolder(path, { ...folderEntry(new Date()), ...owner });
    return layerOf(changes, context);
  },
});
