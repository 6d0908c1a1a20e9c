// Builds the test images as docker archives from the recipes. Builds are reproducible: the same packages give the same
// bytes.

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, posix } from "node:path";
import { isDeepStrictEqual, promisify } from "node:util";
import { type Header, pack } from "tar-stream";
import { OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";
import { findLibrary, librariesOf, realPathInside, unpackPackages } from "./debian-root.ts";
import { BASE, type LayerRecipe, layers, type Recipe, recipes } from "./recipe.ts";

/** The entries of a layer by path. */
type Content = Map<string, Partial<Header> & { content?: Uint8Array }>;

/** Builds all images into the directory `target`, which only appears when the build is complete. */
export const buildImages = async (target: string): Promise<void> => {
  mkdirSync(dirname(target), { recursive: true });
  const work = mkdtempSync(`${target}.`);
  try {
    const root = await unpackPackages([...new Set(Object.values(layers).flatMap((layer) => layer.packages))], work);
    const base = await layerContent(root, layers[BASE]!);
    await addApplets(root, base);
    const built = new Map<string, Uint8Array>([[BASE, await layerTar(base)]]);
    for (const [name, recipe] of Object.entries(layers)) {
      if (name !== BASE) built.set(name, await layerTar(withoutBase(await layerContent(root, recipe), base)));
    }
    const out = join(work, "out");
    mkdirSync(out);
    for (const recipe of recipes) {
      const archive = await imageTar(
        recipe,
        [BASE, ...recipe.layers].map((name) => built.get(name)!),
      );
      writeFileSync(join(out, archiveName(recipe.name)), archive);
    }
    rmSync(target, { recursive: true, force: true });
    renameSync(out, target);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
};

/** "localhost/web:1" → "web-1.tar" */
export const archiveName = (image: string): string => `${posix.basename(image).replace(":", "-")}.tar`;

const withVersion = (root: string, path: string): string =>
  path.replace(/^(.*\/)\*/, (_, folder) => folder + readdirSync(join(root, folder)).find((name) => /^\d+$/.test(name)));

const layerContent = async (root: string, recipe: LayerRecipe): Promise<Content> => {
  const content: Content = new Map();
  const copy = (path: string): void => {
    // Keep the name by which the file is loaded, but resolve its directory, because bin, lib and others are symlinks in
    // the base layer.
    const place = posix.join(realPathInside(root, posix.dirname(path)), posix.basename(path));
    content.set(place, { mode: 0o755, content: readFileSync(join(root, realPathInside(root, path))) });
  };
  for (const program of recipe.programs.map((path) => withVersion(root, path))) {
    copy(program);
    for (const library of await librariesOf(root, program)) copy(library);
  }
  const copyFolder = (path: string): void => {
    const source = join(root, realPathInside(root, path));
    if (statSync(source).isDirectory()) for (const name of readdirSync(source)) copyFolder(posix.join(path, name));
    else content.set(path, { mode: 0o644, content: readFileSync(source) });
  };
  for (const path of recipe.folders ?? []) copyFolder(withVersion(root, path));
  for (const name of recipe.libraries ?? []) copy(findLibrary(root, name));
  for (const [path, text] of Object.entries(recipe.files ?? {}))
    content.set(path, { mode: 0o644, content: Buffer.from(text) });
  for (const [path, mode] of Object.entries(recipe.directories ?? {})) content.set(path, { mode, type: "directory" });
  for (const [path, linkname] of Object.entries(recipe.symlinks ?? {}))
    content.set(path, { type: "symlink", linkname: withVersion(root, linkname) });
  return content;
};

const addApplets = async (root: string, base: Content): Promise<void> => {
  const { stdout } = await promisify(execFile)(join(root, "usr/bin/busybox"), ["--list"]);
  for (const applet of stdout.split("\n")) {
    const path = `usr/bin/${applet}`;
    if (applet !== "" && !base.has(path)) base.set(path, { type: "symlink", linkname: "busybox" });
  }
};

const withoutBase = (content: Content, base: Content): Content =>
  new Map(
    [...content].filter(([path, entry]) => entry.content === undefined || !isDeepStrictEqual(base.get(path), entry)),
  );

const layerTar = (content: Content): Promise<Uint8Array> => {
  const complete = new Map(content);
  for (const path of content.keys()) {
    for (let dir = posix.dirname(path); dir !== "."; dir = posix.dirname(dir)) {
      if (!complete.has(dir)) complete.set(dir, { mode: 0o755, type: "directory" });
    }
  }
  return tar([...complete].sort(([a], [b]) => (a < b ? -1 : 1)).map(([name, entry]) => ({ name, ...entry })));
};

const imageTar = (recipe: Recipe, layerTars: readonly Uint8Array[]): Promise<Uint8Array> => {
  const names = layerTars.map((bytes) => `${sha256(bytes)}.tar`);
  const config = Buffer.from(
    JSON.stringify({
      architecture: OWN_ARCHITECTURE,
      os: "linux",
      created: new Date(0).toISOString(),
      config: recipe.config,
      rootfs: { type: "layers", diff_ids: layerTars.map((bytes) => `sha256:${sha256(bytes)}`) },
    }),
  );
  const manifest = [{ Config: `${sha256(config)}.json`, RepoTags: [recipe.name], Layers: names }];
  return tar([
    { name: "manifest.json", content: Buffer.from(JSON.stringify(manifest)) },
    { name: `${sha256(config)}.json`, content: config },
    ...layerTars.map((content, i) => ({ name: names[i]!, content })),
  ]);
};

/** Packs entries with fixed owners and times, so that the archive depends only on their content. */
export const tar = async (
  entries: readonly (Partial<Header> & { name: string; content?: Uint8Array })[],
): Promise<Uint8Array> => {
  const packer = pack();
  for (const { content, ...header } of entries) {
    const full = { uid: 0, gid: 0, mtime: new Date(0), ...header };
    if (content === undefined) packer.entry(full);
    else packer.entry(full, content);
  }
  packer.finalize();
  const chunks: Uint8Array[] = [];
  for await (const chunk of packer) chunks.push(chunk as Uint8Array);
  return Buffer.concat(chunks);
};

export const sha256 = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");
