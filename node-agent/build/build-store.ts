// buildah has a store of its own. Base images are copied there when a build needs them for the first time, and finished images are
// copied back. Only layers that the other store lacks are transferred.
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { sizesOf } from "#base/linux/folder-sizes.ts";
import { captureProgram } from "#base/linux/program.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { PROGRAM_ENV } from "#base/linux/spawn.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { layerType, PLAIN_LAYER } from "#node-agent/storage/images/layers/layer-type.ts";
import { writeLayer } from "#node-agent/storage/images/layers/write-layer.ts";
import {
  blobFile,
  type ReceivingFolders,
  readJson,
  setManifest,
  writeJsonBlob,
} from "#node-agent/storage/images/layout.ts";
import { type Descriptor, hexOf, type Manifest, ociManifest } from "#node-agent/storage/images/oci.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import {
  baseName,
  type Configuration,
  type Corrections,
  correctedConfiguration,
  type ListedImage,
  withHistory,
} from "./build-configuration.ts";

export type BaseImage = {
  readonly digest: string;
  /** Its ONBUILD instructions. */
  readonly triggers: readonly string[];
  /** Its name for buildah. */
  readonly name: string;
  /** The layers as the image store has them, by the digest of the uncompressed archive. */
  readonly layers: ReadonlyMap<string, Descriptor>;
  /** Its variables, as NAME=VALUE. */
  readonly env: readonly string[];
  /** What SHELL has set. */
  readonly shell: readonly string[] | undefined;
};

export type BuildStore = {
  readonly dir: string;
  /** The folder for its locks and mounts. */
  readonly runDir: string;
  /** The folder in which buildah looks for its helper programs. */
  readonly helpers: string;
  /** The options with which buildah uses the store. */
  readonly flags: readonly string[];
  /** The environment of buildah. */
  readonly env: readonly string[];
  /** The folder for the temporary files of buildah, and for those of cache mounts. */
  readonly tmp: string;
  /** Makes an image of the image store available to buildah. With another `key`, it has another cache. */
  addBase(digest: string, key?: string): Promise<BaseImage>;
  /** Adds an image that buildah has made to the image store, and returns its digest. */
  takeImage(
    id: string,
    names: readonly string[],
    bases: readonly BaseImage[],
    corrections: Corrections,
  ): Promise<string>;
  /** The whole id of an image, if buildah still has it. */
  completeId(prefix: string): string | undefined;
  bytes(): Promise<number>;
  /** Removes the containers in which buildah runs the steps. No build may be running. */
  removeContainers(): Promise<void>;
  /** Removes these images, with the steps that led only to them. Those on which others are based stay. */
  removeResults(ids: readonly string[]): Promise<void>;
  /** Removes all images. Without `force`, those that a container uses stay. */
  removeImages(force: boolean): Promise<void>;
};

/** Base images have names. */
const namelessOf = (ids: readonly string[], listed: readonly ListedImage[]): string[] =>
  ids.filter((wanted) => listed.some(({ id, names = [] }) => id === wanted && names.length === 0));

const describeLayer = (folders: ReceivingFolders, { digest }: Descriptor): Descriptor => {
  const path = blobFile(folders, digest);
  return { mediaType: layerType(path), digest, size: statSync(path).size };
};

/** Makes a base image, in a form that buildah accepts, the only one of the layout. */
const writeBase = (
  folders: ReceivingFolders,
  configuration: Configuration,
  archives: readonly Descriptor[],
  key: string,
): void => {
  // buildah converts this manifest to Docker's format, which has no type for zstd. Its store goes by the content.
  const layers = archives.map((layer) => ({ ...layer, mediaType: PLAIN_LAYER }));
  setManifest(folders, ociManifest(writeJsonBlob(folders, withHistory(configuration, key)), layers));
};

/**
 * Like `writeBase`, with new archives of the unpacked layers. buildah refuses some layers that the image store accepts, such as those
 * with a name twice, or with hard links to lower layers.
 */
const repackBase = async (
  folders: ReceivingFolders,
  configuration: Configuration,
  unpacked: readonly string[],
  key: string,
): Promise<void> => {
  const archives: Descriptor[] = [];
  for (const dir of unpacked) archives.push(await writeLayer(packFiles(`${dir}/`, "", { isLayer: true }), folders));
  const rootfs = { ...configuration.rootfs, diff_ids: archives.map(({ digest }) => digest) };
  writeBase(folders, { ...configuration, rootfs }, archives, key);
};

/**
 * The buildah of Debian 13 refuses to work without netavark, which its package only recommends. It never runs that program
 * here, because the agent sets up the networks of builds. A link also works where /run is mounted with noexec.
 */
const standInForNetavark = (folder: string): void => {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  rmSync(join(folder, "netavark"), { force: true });
  symlinkSync("/bin/false", join(folder, "netavark"));
};

/** @param runDir a folder that is empty after a reboot */
export const openBuildStore = (dir: string, runDir: string, tmp: string, images: ImageStore): BuildStore => {
  const driver = "overlay";
  // Otherwise each program mounts the folder of the layers onto itself, and leaves that mount when it is killed.
  const option = "overlay.skip_mount_home=true";
  const place = `containers-storage:[${driver}@${dir}+${runDir}:${option}]`;

  const listImages = (): readonly ListedImage[] => {
    const list = join(dir, `${driver}-images/images.json`);
    return existsSync(list) ? readJson(list) : [];
  };
  const isPresent = (name: string): boolean => listImages().some(({ names }) => names?.includes(name));

  const flags = ["--root", dir, "--runroot", runDir, "--storage-driver", driver, "--storage-opt", option];
  const helpers = `${runDir}-helpers`;
  standInForNetavark(helpers);
  const env = [...PROGRAM_ENV, "HOME=/root", `TMPDIR=${tmp}`, `CONTAINERS_HELPER_BINARY_DIR=${helpers}`];

  const copy = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await captureProgram(["skopeo", "--tmpdir", tmp, "copy", "-q", ...args], { env });
    if (code !== 0) throw new TswarmError("internal", `failed to copy an image for a build: ${stderr.trim()}`);
  };

  /** skopeo leaves out what only Docker has, such as the health check. */
  const configurationOf = async (id: string, corrections: Corrections): Promise<object> => {
    const command = ["buildah", ...flags, "inspect", "--type", "image", "--format", "{{.Config}}", id];
    const { code, stdout, stderr } = await captureProgram(command, { env });
    if (code !== 0) throw new TswarmError("internal", `failed to read the settings of an image: ${stderr.trim()}`);
    return correctedConfiguration(JSON.parse(stdout.toString()), corrections);
  };

  return {
    dir,
    runDir,
    helpers,
    flags,
    env,
    tmp,
    completeId: (prefix) => listImages().find(({ id }) => prefix !== "" && id.startsWith(prefix))?.id,

    async bytes() {
      const sizes = await sizesOf([dir, tmp].filter((folder) => existsSync(folder)));
      return (sizes.get(dir) ?? 0) + (sizes.get(tmp) ?? 0);
    },

    async removeContainers() {
      const containers = join(dir, `${driver}-containers`);
      if (!existsSync(containers)) return;
      await captureProgram(["buildah", ...flags, "rm", "--all"], { env });
      if (!readdirSync(containers, { withFileTypes: true }).some((entry) => entry.isDirectory())) return;
      // buildah can't remove a container whose state it has not written completely, as on a full disk. The store is only a cache.
      // It is moved first, so that no part of it is used again if the agent ends meanwhile.
      const removed = join(tmp, "removed");
      renameSync(dir, removed);
      await removeFolders(runDir, removed);
    },

    async removeResults(ids) {
      const removed = namelessOf(ids, listImages());
      // It fails for a stage that went with its successor, and goes on with the others.
      if (removed.length > 0) await captureProgram(["buildah", ...flags, "rmi", ...removed], { env });
    },

    async removeImages(force) {
      if (!existsSync(dir)) return;
      await captureProgram(["buildah", ...flags, "rmi", "--all", ...(force ? ["--force"] : [])], { env });
    },

    addBase: (digest, key = "") =>
      images.withLayout(digest, async (folders) => {
        const manifest = readJson<Manifest>(blobFile(folders, digest));
        const configuration = readJson<Configuration>(blobFile(folders, manifest.config.digest));
        const name = baseName(hexOf(digest), key);
        const archives = (manifest.layers ?? []).map((layer) => describeLayer(folders, layer));
        const layers = new Map(configuration.rootfs.diff_ids?.map((id, i) => [id, archives[i]!]));
        const env = configuration.config?.Env ?? [];
        const words = [configuration.config?.Shell ?? []].flat();
        const triggers = configuration.config?.OnBuild ?? [];
        const base = { digest, triggers, name, layers, env, shell: words.length > 0 ? words : undefined };
        if (isPresent(name)) return base;
        const send = (): Promise<void> =>
          copy("--src-shared-blob-dir", folders.blobs, `oci:${folders.layout}`, `${place}${name}`);
        writeBase(folders, configuration, archives, key);
        await send().catch(async (error) => {
          const unpacked = images.resolve(digest);
          if (unpacked === undefined) throw error;
          await repackBase(folders, configuration, unpacked.layers, key);
          await send();
        });
        return base;
      }),

    async takeImage(id, names, bases, corrections) {
      const known = new Map(bases.flatMap(({ layers }) => [...layers]));
      const { digest } = await images.receive({ digest: "", names, isPulled: false }, async (folders) => {
        const built = join(folders.layout, "built");
        const copied = { blobs: join(built, "blobs") };
        mkdirSync(join(copied.blobs, "sha256"), { recursive: true });
        // skopeo does not write layers that are there already.
        for (const layer of known.keys()) writeFileSync(blobFile(copied, layer), "");
        await copy("--dest-oci-accept-uncompressed-layers", `${place}@${id}`, `oci:${built}`);
        const [entry] = readJson<{ readonly manifests: readonly Descriptor[] }>(join(built, "index.json")).manifests;
        const manifest = readJson<Manifest>(blobFile(copied, entry!.digest));
        // Steps with the same result have the same layer.
        for (const digest of new Set(manifest.layers?.map((layer) => layer.digest)))
          if (!known.has(digest)) renameSync(blobFile(copied, digest), blobFile(folders, digest));
        setManifest(folders, {
          ...manifest,
          config: { ...manifest.config, ...writeJsonBlob(folders, await configurationOf(id, corrections)) },
          layers: (manifest.layers ?? []).map((layer) => known.get(layer.digest) ?? layer),
        });
      });
      return digest;
    },
  };
};
