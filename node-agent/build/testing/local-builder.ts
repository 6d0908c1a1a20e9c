// The real builder with an image store of its own, and tsctl's side of the call, in this process. It needs root and crun.
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { getXattr } from "#base/linux/special-files.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { upload } from "#client/archives.ts";
import { serveFolders } from "#client/build-folders.ts";
import { type BuilderOptions, createBuilder } from "#node-agent/build/build-image.ts";
import { type BuildNetworkOptions, createBuildNetworks } from "#node-agent/build/build-network.ts";
import { type Cache, openCache } from "#node-agent/build/cache.ts";
import { detectCgroups, removeEmptyCgroup, removeStrayFiles } from "#node-agent/containers/runtime/cgroup.ts";
import { removeExitDir } from "#node-agent/containers/runtime/exit-dir.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { createImage } from "#node-agent/storage/images/create-image.ts";
import { nodeArchitecture } from "#node-agent/storage/images/platform.ts";
import { mountRootfs, removeRootfs } from "#node-agent/storage/images/rootfs.ts";
import { type ImageStore, openImageStore } from "#node-agent/storage/images/store.ts";
import { type BuildImageRequest, type BuildImageResponse, BuildStart } from "#proto/gen/node.ts";
import { contextFolder } from "#tsctl/build/context-files.ts";

export const BASE = "localhost/base:1";

const COMMANDS =
  `basename cat chmod chown cp dd env find grep head id ip ln ls md5sum mkdir mkfifo mv nc printf rm sed sh sleep
  sort stat tar touch tr true wc`.split(/\s+/);

/** Busybox, with the users "root" and "web", a link to a folder, and a folder of "web". */
const addBase = async (images: ImageStore, root: string): Promise<void> => {
  for (const name of ["usr/bin", "etc", "tmp", "home/web", "root"]) mkdirSync(join(root, name), { recursive: true });
  copyFileSync("/bin/busybox", join(root, "usr/bin/busybox"));
  for (const name of COMMANDS) symlinkSync("busybox", join(root, "usr/bin", name));
  symlinkSync("usr/bin", join(root, "bin"));
  chmodSync(join(root, "tmp"), 0o1777);
  execFileSync("chown", ["33:34", join(root, "home/web")]);
  writeFileSync(join(root, "etc/passwd"), "root:x:0:0::/root:/bin/sh\nweb:x:33:34::/home/web:/bin/sh\n");
  writeFileSync(join(root, "etc/group"), "root:x:0:\nweb:x:34:\nlogs:x:50:web\n");
  const settings = { Env: ["PATH=/usr/bin", "FROM_BASE=base"], Cmd: ["sh"], Labels: { base: "1" } };
  const about = { architecture: nodeArchitecture, author: "", comment: "", createdBy: "" };
  await createImage(images, { name: BASE, layer: packFiles(root, ""), settings, ...about });
};

/** Describes each file of these layers by its kind, mode, owner and content. The kernel joins them. */
export const describeLayers = async (layers: readonly string[], scratch: string): Promise<Record<string, string>> => {
  const dir = mkdtempSync(join(scratch, "mount-"));
  try {
    const { merged } = mountRootfs({ image: { digest: "", layers }, dir });
    const [files, firstNames] = [{} as Record<string, string>, new Map<string, string>()];
    const visit = (name: string): void => {
      const path = merged + name;
      const stat = lstatSync(path, { bigint: true });
      const details = [(stat.mode & 0o7777n).toString(8), `${stat.uid}:${stat.gid}`];
      if (stat.isSymbolicLink()) details.push(`-> ${readlinkSync(path)}`);
      else if (stat.isFile()) {
        const bytes = readFileSync(path);
        const first = firstNames.getOrInsert(`${stat.dev} ${stat.ino}`, name);
        const capability = getXattr(path, "security.capability")?.toString("hex");
        details.push(bytes.length > 2_000 ? hash("sha256", bytes) : JSON.stringify(String(bytes)));
        details.push(...(first === name ? [] : [`= ${first}`]), ...(capability ? [capability] : []));
      } else details.push(stat.isDirectory() ? "folder" : "special");
      if (name !== "") files[name] = details.join(" ");
      if (stat.isDirectory()) for (const child of readdirSync(path).sort()) visit(`${name}/${child}`);
    };
    visit("");
    return files;
  } finally {
    await removeRootfs({ dir });
  }
};

export type LocalBuild = Partial<BuildStart> & {
  /** The context. Default: an empty one. */
  readonly folder?: string;
  readonly archive?: AsyncIterable<Uint8Array> | Uint8Array[];
  /** By the names in `contexts`, without "local:". */
  readonly folders?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
  readonly onOutput?: (text: string) => void;
};

/** A mutant of the cache, whose keys lack one input. */
export const withoutInput =
  (name: string) =>
  (cache: Cache): Cache => ({
    ...cache,
    use: (owner, build) =>
      cache.use(owner, (view) => build({ ...view, keyOf: (inputs) => view.keyOf({ ...inputs, [name]: undefined }) })),
  });

export type LocalBuilder = Awaited<ReturnType<typeof openLocalBuilder>>;

/** @param wrap can change the cache */
export const openLocalBuilder = async (
  dir = mkdtempSync("/var/tmp/tswarm-build-"),
  wrap = (cache: Cache): Cache => cache,
) => {
  const warnings: string[] = [];
  const logger: Logger = { ...silentLogger, warn: (text, fields) => void warnings.push(`${text}: ${fields?.error}`) };
  const images = await openImageStore({ dir: join(dir, "images"), logger });
  if (images.resolve(BASE) === undefined) await addBase(images, join(dir, "base"));
  const [cgroupParent, exitDir, empty] = [basename(dir), join(dir, "exits"), join(dir, "empty")];
  mkdirSync(empty, { recursive: true });
  const noRegistry = (image: unknown) => Promise.reject(new TswarmError("not_found", `there is no image ${image}`));
  const options = {
    ...{ dir: join(dir, "build"), runDir: join(dir, "run"), exitDir, cgroupParent, logger, images },
    registry: { pull: noRegistry, resolve: noRegistry },
    cluster: { findBase: async () => undefined, supplyImage: noRegistry },
  } as BuilderOptions;
  const builder = createBuilder(options, wrap(openCache(join(dir, "build/cache"), images, logger)));
  const networks = createBuildNetworks({
    networking: { hostGateway: () => "192.0.2.1" },
  } as unknown as BuildNetworkOptions);

  const build = async (
    dockerfileText: string,
    { folder = empty, archive, folders, signal, onOutput, ...more }: LocalBuild = {},
  ) => {
    const start = BuildStart.fromPartial({
      network: "none",
      dockerfileText,
      contextKey: archive ? undefined : folder,
      ...more,
    });
    const requests = createQueue<BuildImageRequest>();
    for await (const request of upload(start, archive ?? [])) requests.push(request);
    if (archive) requests.push({ input: { $case: "dataEnd", value: true } });
    const result = { digest: "", output: "", sentBytes: 0, ran: [] as string[] };
    const send = async (input: BuildImageRequest["input"]): Promise<void> => {
      if (input?.$case === "data") result.sentBytes += input.value.length;
      requests.push({ input });
    };
    const failed = new AbortController();
    const serve = serveFolders(
      ({ name, paths }) => contextFolder(folders?.[name] ?? folder, paths),
      send,
      (error) => failed.abort(error),
    );
    const steps = new Map<BuildImageResponse["stepId"], string>();
    const ending = AbortSignal.any([failed.signal, ...(signal ? [signal] : [])]);
    try {
      for await (const { output, stepId } of builder.build(requests, networks, ending)) {
        serve(output);
        if (output?.$case === "step") steps.set(stepId, output.value.instruction);
        if (output?.$case === "layer" && !/^FROM/i.test(steps.get(stepId)!)) result.ran.push(steps.get(stepId)!);
        if (output?.$case === "stdout" || output?.$case === "stderr") result.output += output.value;
        if (output?.$case === "stdout") onOutput?.(String(output.value));
        if (output?.$case === "image") result.digest = output.value;
      }
    } catch (error) {
      throw failed.signal.reason ?? error;
    } finally {
      requests.end();
    }
    return result;
  };

  return {
    dir,
    images,
    cache: builder.cache,
    warnings,
    build,
    filesOf: (digest: string) => describeLayers(images.resolve(digest)!.layers, dir),
    configurationOf: (digest: string) => JSON.parse(images.inspect(digest).config),
    async remove(): Promise<void> {
      await builder.cache.prune();
      removeStrayFiles(detectCgroups(), `/${cgroupParent}`);
      removeEmptyCgroup(detectCgroups(), `/${cgroupParent}`);
      removeExitDir(exitDir);
      await removeFolders(dir);
    },
  };
};
