// Builds images from Dockerfiles with buildah, which runs the steps with crun.
import { chmodSync, closeSync, constants, mkdirSync, openSync, readFileSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { followProgram } from "#base/linux/program.ts";
import { isInstalled } from "#base/linux/spawn.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { unpackFiles } from "#node-agent/storage/container-files/unpack-files.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import { architectureOf, nodeArchitecture } from "#node-agent/storage/images/platform.ts";
import { repositoryOf, requireName } from "#node-agent/storage/images/reference.ts";
import { type BuildImageRequest, BuildImageResponse, type BuildStart } from "#proto/gen/node.ts";
import { firstInput, inputData } from "#proto/rpc/inputs.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { renderUlimit } from "#specs/container/ulimits.ts";
import { findBase, type ImageSources } from "./base-images.ts";
import { buildArguments, platformVariables } from "./build-arguments.ts";
import { type BuildClient, followClient } from "./build-client.ts";
import type { BuildNetworks } from "./build-network.ts";
import { readBuildOutput } from "./build-output.ts";
import { storeResults } from "./build-results.ts";
import { BUILD_RUNTIME } from "./build-runtime.ts";
import { secretFlags } from "./build-secrets.ts";
import { type BaseImage, type BuildStore, openBuildStore } from "./build-store.ts";
import { openGenerations } from "./cache-generations.ts";
import { triggerMounts } from "./cache-keys.ts";
import { openCacheLimit } from "./cache-limit.ts";
import { contextDigests } from "./context-digest.ts";
import { readContextFile } from "./context-file.ts";
import { defaultUlimitFlags } from "./default-ulimits.ts";
import { EMPTY_FOLDER, type ParsedDockerfile, type ParseOptions, parseDockerfile } from "./dockerfile.ts";
import { INLINE_FILES, type InlineFile } from "./heredocs.ts";
import { ignoredFiles } from "./ignored-files.ts";
import { labelSteps } from "./label-steps.ts";
import { hostFlags, networkFlags, type StepNetwork } from "./network-flags.ts";
import { listContext } from "./optional-copies.ts";
import { INSIDE, inSandbox } from "./sandbox.ts";
import type { StagePlan } from "./steps.ts";
import { openWorkspaces, type Workspace, type WorkspaceOptions } from "./workspaces.ts";

export type Builder = {
  /** Builds an image, and yields the output of the build. */
  build(
    requests: AsyncIterable<BuildImageRequest>,
    networks: BuildNetworks,
    signal: AbortSignal,
  ): AsyncIterable<BuildImageResponse>;
  isBuilding(): boolean;
  /** The size of the results of earlier builds, which are used again. */
  cacheBytes(): Promise<number>;
  /** Removes what no running build uses. */
  pruneCache(): Promise<void>;
};

export type BuilderOptions = WorkspaceOptions & ImageSources;

/** Output that the client has not received. Above it, the build waits. */
const MAX_WAITING_BYTES = 1 << 20;

/** Those that containers have, and builds would not have. On the node's network, build-runtime.ts removes CAP_NET_RAW again. */
const CAPABILITIES = "CAP_AUDIT_WRITE,CAP_MKNOD,CAP_NET_RAW";

/** The time of every context's own folder. buildah 1.39 repeats a step if the time of a folder that it mounts has changed. */
const CONTEXT_TIME = new Date("2000-01-01");

const unpackContext = async (
  context: string,
  archive: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<void> => {
  const root = openSync(context, constants.O_RDONLY | constants.O_DIRECTORY);
  const guard = createWriteGuard(context, signal);
  await unpackFiles(root, "/", archive, { keepsKinds: false, isRoot: true, guard }).finally(() => closeSync(root));
  utimesSync(context, CONTEXT_TIME, CONTEXT_TIME);
};

const readDockerfile = (context: string, path: string): string => {
  const bytes =
    readContextFile(context, path) ?? (path === "Dockerfile" ? readContextFile(context, "dockerfile") : undefined);
  if (bytes !== undefined) return decodeBuildText(bytes, path);
  throw fieldError("invalid", "dockerfile", `Cannot locate specified Dockerfile: ${path}`, "Name another one");
};

const dockerfileOf = (start: BuildStart, context: string, text: string, more: ParseOptions = {}): ParsedDockerfile => {
  const predefined = platformVariables(architectureOf(start.platform), nodeArchitecture);
  return parseDockerfile(text, start.args, start.target, {
    predefined,
    ...more,
    isClassic: start.isClassic,
    listFolder: (folder) => listContext(context, folder),
  });
};

/** Returns the options of buildah that make the files available. */
const writeInlineFiles = (files: readonly InlineFile[], folder: string): string[] => {
  mkdirSync(join(folder, EMPTY_FOLDER), { recursive: true });
  for (const { path, text } of files) {
    const file = join(folder, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
    // Whatever the agent's umask is.
    chmodSync(file, 0o644);
  }
  return ["--build-context", `${INLINE_FILES}=${folder}`];
};

/** Returns a function that converts the instructions in buildah's output to those of the user. */
const asWritten =
  ({ original }: ParsedDockerfile, bases: ReadonlyMap<string, BaseImage>) =>
  (instruction: string): string =>
    [...bases].reduce((text, [image, { name }]) => text.replaceAll(name, image), original(instruction));

const namesIn =
  (bases: ReadonlyMap<string, BaseImage>) =>
  (image: string): string =>
    bases.get(image)!.name;

const digestsOf = (bases: ReadonlyMap<string, BaseImage>): string[] => [...bases.values()].map(({ digest }) => digest);

const settingsOf = (bases: ReadonlyMap<string, BaseImage>): ParseOptions => ({
  envOf: (image) => bases.get(image)?.env ?? [],
  triggersOf: (image) => bases.get(image)?.triggers ?? [],
});

const mountedPaths = (dockerfile: ParsedDockerfile, stages: readonly StagePlan[]): string[] => [
  ...dockerfile.mountedPaths,
  ...(stages.some(({ triggers }) => triggerMounts(triggers).length > 0) ? ["."] : []),
];

/** Replaces each base whose ONBUILD instructions need a key by a copy with that key. */
const keyBases = async (
  store: BuildStore,
  bases: Map<string, BaseImage>,
  dockerfile: ParsedDockerfile,
  digests: ReadonlyMap<string, string>,
): Promise<void> => {
  for (const [image, { digest, triggers }] of bases) {
    const key = triggers.length === 0 ? "" : dockerfile.triggerKey(triggers, namesIn(bases), digests);
    if (key !== "") bases.set(image, await store.addBase(digest, key));
  }
};

const fixedFlags = (cgroup: string): string[] => [
  ...["--pull-never", "--force-rm", "--identity-label=false", "--format", "docker"],
  ...["--isolation", "oci", "--runtime", INSIDE.runtime, "--cap-add", CAPABILITIES],
  ...["--cgroup-manager", "cgroupfs", "--cgroup-parent", cgroup],
];

const flagsOf = (start: BuildStart): string[] => {
  const ifSet = (flag: string, value: string | number): string[] => (value ? [flag, `${value}`] : []);
  const { memoryBytes, memorySwapBytes } = start;
  return [
    ...start.ulimits.flatMap((ulimit) => ["--ulimit", renderUlimit(ulimit)]),
    ...defaultUlimitFlags(
      readFileSync("/proc/self/limits", "latin1"),
      start.ulimits.map(({ name }) => name),
    ),
    ...(start.target === "" ? [] : ["--target", start.target.toLowerCase()]),
    ...(start.isClassic ? ["--skip-unused-stages=false"] : []),
    ...(start.platform === "" ? [] : ["--platform", `linux/${architectureOf(start.platform)}`]),
    // Without --layers, buildah makes a single layer, and has no use for a cache.
    ...(start.noCache || start.squash ? ["--no-cache"] : []),
    ...(start.squash ? [] : ["--layers"]),
    // The kernel gets this text, and knows no unit "b".
    ...ifSet("--shm-size", start.shmSizeBytes),
    ...(memoryBytes > 0 ? ["--memory", `${memoryBytes}b`] : []),
    ...ifSet("--memory-swap", memorySwapBytes > 0 ? `${memorySwapBytes}b` : memorySwapBytes),
    ...ifSet("--cpu-shares", start.cpuShares),
    ...ifSet("--cpu-quota", start.cpuQuotaUs),
    ...ifSet("--cpu-period", start.cpuPeriodUs),
    ...ifSet("--cpuset-cpus", start.cpusetCpus),
    ...ifSet("--cpuset-mems", start.cpusetMems),
  ];
};

export const createBuilder = (options: BuilderOptions): Builder => {
  const { dir, runDir, images } = options;
  const store = openBuildStore(join(dir, "storage"), join(runDir, "storage"), join(dir, "tmp"), images);
  const cacheLimit = openCacheLimit(join(dir, "results.json"), store.removeResults);
  const generationOf = openGenerations(join(dir, "generations.json"));
  const workspaces = openWorkspaces(options, store, cacheLimit.trim);

  const build = async (
    start: BuildStart,
    workspace: Workspace,
    networks: BuildNetworks,
    client: BuildClient,
    responses: Queue<BuildImageResponse>,
    signal: AbortSignal,
  ): Promise<string> => {
    const { context, work, cgroup } = workspace;
    const path = start.dockerfile || "Dockerfile";
    const args = buildArguments(start.args, start.limits === undefined);
    const names = start.names.map((name) => requireName("names", name));
    const repositories = names.flatMap((name) => repositoryOf(name) ?? []);
    const text = start.dockerfileText || readDockerfile(context, path);
    const bases = new Map<string, BaseImage>();
    for (const image of dockerfileOf(start, context, text).images)
      bases.set(image, await store.addBase(await findBase(options, image, start, client, signal)));
    const { noCache, service } = start;
    const generation = generationOf({ repositories, bases: digestsOf(bases), dockerfile: text, noCache, service });
    const dockerfile = dockerfileOf(start, context, text, { generation, ...settingsOf(bases) });
    const [file, ignoreFile] = [join(work, "Dockerfile"), join(work, "dockerignore")];
    const stages = dockerfile.stages();
    const digests = await contextDigests(context, mountedPaths(dockerfile, stages), signal);
    await keyBases(store, bases, dockerfile, digests);
    writeFileSync(file, dockerfile.rewrite(namesIn(bases), digests, labelSteps(start.labels)));
    const contexts = writeInlineFiles(dockerfile.inlineFiles(), join(work, "heredocs"));
    writeFileSync(ignoreFile, start.isFiltered ? "" : ignoredFiles(context, path, start.isClassic).join("\n"));
    const before = start.isClassic ? dockerfile.globalArgs : [];
    const expected = { stages, before, after: Object.keys(start.labels).length };
    const output = readBuildOutput(expected, asWritten(dockerfile, bases), responses.push);
    const secrets = await client.secrets(dockerfile.secrets);
    const sshFlags = await client.forwardSsh(dockerfile.sshAgents, work);
    const access = [...secretFlags(secrets, dockerfile.secretVariables, work), ...sshFlags];
    // Not with --iidfile: buildah would not print the line that ends each step.
    const commandFor = (network: StepNetwork, hostGateway: string): string[] => [
      ...["buildah", ...store.flags, "build", ...fixedFlags(cgroup), ...flagsOf(start), ...args.flags, ...access],
      ...[...networkFlags(network), ...hostFlags(start.hosts, hostGateway)],
      ...[...contexts, "--ignorefile", ignoreFile, "--file", file, INSIDE.context],
    ];
    // crun keeps the state of its containers in XDG_RUNTIME_DIR, and the runtime finds the secrets there.
    const env = [...store.env, `XDG_RUNTIME_DIR=${work}`, ...args.env];
    const code = await networks.withNetwork(start, work, signal, (network, hostGateway) => {
      const netns = typeof network === "string" ? undefined : network.path;
      const command = commandFor(network, hostGateway);
      const sandboxed = inSandbox(
        { ...workspace, netns, staysInNetns: start.limits !== undefined },
        store,
        BUILD_RUNTIME,
        { command, env },
      );
      return followProgram(sandboxed.command, { env: sandboxed.env, signal }, (line, isStderr) => {
        output.add(line.replace(`parsing main Dockerfile: ${file}`, "dockerfile parse error"), isStderr);
        return responses.waitForRoom(MAX_WAITING_BYTES);
      });
    });
    if (signal.aborted) throw new TswarmError("cancelled", "the build was cancelled");
    if (code !== 0) throw output.error(code);
    if (start.stack) {
      const ofStages = output.stageIds().flatMap((prefix) => store.completeId(prefix) ?? []);
      cacheLimit.add({ name: repositories[0] ?? "", ids: [output.imageId(), ...ofStages.reverse()] });
    }
    const finished = { start: { ...start, names }, dockerfile, stages, bases, output };
    const { image, earlier } = await storeResults(store, images, finished);
    for (const value of earlier) responses.push(BuildImageResponse.fromPartial({ output: { $case: "stage", value } }));
    return image;
  };

  const buildImage: Builder["build"] = async function* (requests, networks, signal) {
    const [start, rest] = await firstInput(requests, "start", "a build");
    if (!isInstalled("buildah"))
      throw fieldError("unsupported", "build", "buildah is not installed on this node", "Install the package buildah");
    const workspace = await workspaces.open();
    const ending = new AbortController();
    /** Whether the build has failed. Resolves when buildah has ended. */
    let hasFailed = Promise.resolve(false);
    try {
      await unpackContext(workspace.context, inputData(rest), signal);
      const responses = createQueue<BuildImageResponse>(messageBytes);
      const cancelled = AbortSignal.any([signal, ending.signal]);
      const client = followClient(start, rest, responses.push, cancelled);
      const built = build(start, workspace, networks, client, responses, cancelled)
        .finally(client.close)
        .finally(responses.end);
      hasFailed = built.then(
        () => false,
        () => true,
      );
      yield* responses;
      yield BuildImageResponse.fromPartial({ output: { $case: "image", value: await built } });
    } finally {
      ending.abort();
      await workspace.close(await hasFailed);
    }
  };

  return { build: buildImage, isBuilding: workspaces.isInUse, cacheBytes: store.bytes, pruneCache: workspaces.prune };
};
