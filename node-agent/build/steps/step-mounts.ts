// Provides the files that a RUN mounts. None of its changes to them reaches the image.
import { chmodSync, chownSync, closeSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { archiveOf } from "#node-agent/build/files/contents.ts";
import { layerTree } from "#node-agent/build/files/layer-tree.ts";
import type { Match } from "#node-agent/build/files/select.ts";
import { type Entry, resolvePath } from "#node-agent/build/files/tree.ts";
import type { Mount, Rights } from "#node-agent/build/plan/steps.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { unpackFiles } from "#node-agent/storage/container-files/unpack-files.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import { imageFolder, mountRootfs } from "#node-agent/storage/images/rootfs.ts";
import type { StoredLayer } from "#node-agent/storage/images/store.ts";
import { Mount as ContainerMount } from "#proto/gen/types.ts";
import { addLayer } from "./copy-step.ts";
import type { Source, StepContext } from "./step-context.ts";
import type { StepFolders } from "./step-runtime.ts";

type MountOf<Type> = Mount & { readonly type: Type };

export type Provided = { readonly mounts: ContainerSpec["mounts"]; readonly env: readonly string[] };

export const bindMount = (source: string, target: string, isWritable = false): ContainerMount =>
  ContainerMount.fromPartial({ type: "bind", source, target, readOnly: !isWritable });

export const tmpfsMount = (target: string, tmpfsSizeBytes: number, tmpfsOptions = ""): ContainerMount =>
  ContainerMount.fromPartial({ type: "tmpfs", target, tmpfsSizeBytes, tmpfsOptions });

export const mountLayers = (layers: readonly StoredLayer[], dir: string): ReturnType<typeof mountRootfs> =>
  mountRootfs({ image: { digest: "RUN", layers: layers.map(({ path }) => path) }, dir, isWholeLayer: true });

const setRights = (path: string, { uid, gid, mode }: Rights): void => {
  chownSync(path, uid, gid);
  chmodSync(path, mode);
};

/** The files of a context become a layer, in which they have this name. */
const MOUNTED = "mounted";

const archiveOfMatch = ({ entry, inside }: Match): AsyncIterable<Uint8Array> =>
  archiveOf([[MOUNTED, entry], ...inside.map(([path, file]): [string, Entry] => [`${MOUNTED}/${path}`, file])]);

const layerOfContext = async (source: Source, context: StepContext): Promise<StoredLayer> => {
  const { cache } = context;
  const match = (await source.matches())[0]!;
  // Programs such as make compare these with the times in a cache mount.
  const times = [match.entry, ...match.inside.map(([, entry]) => entry)].map(({ mtime }) => mtime.getTime());
  const key = cache.keyOf({ mounted: [source.digest, times] });
  const found = cache.find(key);
  if (found !== undefined && context.isUsable(found)) return cache.layers.find(found.layer!)!;
  const layer = await addLayer(archiveOfMatch(match), context);
  cache.record(key, { layer: layer.key });
  return layer;
};

/** Returns the path of the source in an overlay of its own. */
const bindSource = async (
  { files }: MountOf<"bind">,
  source: Source,
  dir: string,
  context: StepContext,
): Promise<string> => {
  const layers = source.layers ?? [await layerOfContext(source, context)];
  const path = source.layers ? resolvePath(layerTree(layers), files.selection.path) : MOUNTED;
  return join(mountLayers(layers, dir).merged, path);
};

const cacheFolder = async (
  mount: MountOf<"cache">,
  key: string,
  source: Source | undefined,
  context: StepContext,
): Promise<string> => {
  const { cache, signal } = context;
  using _ = await context.locks.take([`new ${key}`], signal);
  const found = cache.find(key);
  if (found !== undefined && context.isUsable(found)) return cache.pathOf(found.file!);
  const file = cache.newFile();
  const path = cache.pathOf(file);
  mkdirSync(path);
  const [first] = (await source?.matches()) ?? [];
  setRights(path, first !== undefined && mount.files!.selection.path !== "" ? first.entry : mount);
  if (first !== undefined) {
    const root = openSync(path, "r");
    const options = { keepsKinds: false, guard: createWriteGuard(path, signal) };
    await unpackFiles(root, "/", archiveOf(first.inside), options).finally(() => closeSync(root));
  }
  cache.record(key, { file });
  return path;
};

/** Returns the keys of the mounts, and waits until no other step has those that are not shared. */
const takeCaches = async (
  mounts: readonly Mount[],
  sources: readonly (Source | undefined)[],
  context: StepContext,
  undo: AsyncDisposableStack,
) => {
  const { cache, locks, signal } = context;
  const keys = new Map<Mount, string>();
  for (const [i, mount] of mounts.entries()) {
    if (mount.type !== "cache") continue;
    const { id, uid, gid, mode, sharing } = mount;
    const keyOf = (copy: number): string =>
      cache.keyOf({ cacheMount: id, uid, gid, mode, from: sources[i]?.digest, copy });
    let copy = 0;
    while (sharing === "private" && locks.isHeld(keyOf(copy))) copy++;
    keys.set(mount, keyOf(copy));
  }
  const locked = [...keys].flatMap(([mount, key]) => (mount.type === "cache" && mount.sharing !== "shared" ? key : []));
  undo.use(await locks.take(locked, signal));
  undo.defer(() => keys.values().forEach(cache.changed));
  return keys;
};

const missing = ({ type, id }: MountOf<"secret" | "ssh">, { start }: StepContext): Error => {
  const [flag, key, reason, value] =
    type === "ssh"
      ? ["--ssh", "ssh", `the build needs the SSH agent ${id}`, id]
      : ["--secret", "secrets", `secret ${id}: not found, or empty`, `id=${id},src=FILE`];
  return start.service === undefined
    ? fieldError("invalid", flag, reason, `Add ${flag} ${value}`)
    : fieldError("invalid", key, reason, `List ${id} in \`build.${key}\` of the service`);
};

/**
 * @param sources those of the mounts that have one
 * @param undo ends what the mounts need besides their folders
 */
export const provideMounts = async (
  wanted: readonly Mount[],
  sources: readonly (Source | undefined)[],
  folders: StepFolders,
  context: StepContext,
  undo: AsyncDisposableStack,
): Promise<Provided> => {
  const [mounts, env]: [ContainerMount[], string[]] = [[], []];
  const keys = await takeCaches(wanted, sources, context, undo);
  // Another build without the cache may replace the record meanwhile.
  const folderOf = (mount: MountOf<"cache">, i: number): Promise<string> =>
    context.cacheFolders.getOrInsertComputed(keys.get(mount)!, (key) => cacheFolder(mount, key, sources[i], context));
  for (const [i, mount] of wanted.entries()) {
    const { target } = mount;
    const [inMemory, onDisk] = [join(folders.memory, String(i)), imageFolder(folders.disk, i)];
    if (mount.type === "tmpfs") mounts.push(tmpfsMount(target, mount.sizeBytes, "exec"));
    else if (mount.type === "bind")
      mounts.push(bindMount(await bindSource(mount, sources[i]!, onDisk, context), target, mount.isWritable));
    else if (mount.type === "cache") mounts.push(bindMount(await folderOf(mount, i), target, mount.isWritable));
    else if (mount.type === "script") {
      writeFileSync(join(folders.disk, "script"), mount.content, { mode: 0o755 });
      mounts.push(bindMount(join(folders.disk, "script"), target));
    } else {
      const secret = mount.type === "secret" ? await context.client.secret(mount.id) : undefined;
      const socket = mount.type === "ssh" ? undo.use(await context.client.sshSocket(mount.id, inMemory)) : undefined;
      // Clients send an empty secret for a variable that is not set.
      if (!secret?.length && !socket && mount.isRequired) throw missing(mount, context);
      if (mount.env !== "") env.push(`${mount.env}=${secret ?? ""}`);
      if ((!secret && !socket) || target === "") continue;
      if (secret) writeFileSync(inMemory, secret, { mode: 0o400 });
      setRights(inMemory, mount);
      mounts.push(bindMount(inMemory, target));
    }
  }
  return { mounts, env };
};
