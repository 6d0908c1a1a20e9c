// Runs RUN in a container, and makes a layer of what it has written.
import { closeSync, lstatSync, mkdirSync, openSync, rmdirSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { readTextIfExists } from "#base/node/files.ts";
import type { StepNetwork } from "#node-agent/build/build-network.ts";
import { layerTree } from "#node-agent/build/files/layer-tree.ts";
import { parentOf, resolvePath, type Tree } from "#node-agent/build/files/tree.ts";
import type { Mount, Run } from "#node-agent/build/plan/steps.ts";
import { extraHosts, LOOPBACK, resolvConfFile } from "#node-agent/containers/runtime/etc-texts.ts";
import { SHARED_MEMORY } from "#node-agent/containers/runtime/oci/bundle.ts";
import { withPlace } from "#node-agent/containers/runtime/places.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { unmountRootfs } from "#node-agent/storage/images/rootfs.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { ContainerSpec as Settings } from "#proto/gen/types.ts";
import { coded } from "#proto/model/reasons.ts";
import { quotaToNanoCpus, splitPair } from "#specs/quantities.ts";
import { addLayer } from "./copy-step.ts";
import { proxyVariables } from "./download.ts";
import type { PreparedStep, Source, StepContext } from "./step-context.ts";
import { bindMount, mountLayers, provideMounts, tmpfsMount } from "./step-mounts.ts";
import type { StepFolders, StepRuntime } from "./step-runtime.ts";

/** As with BuildKit, so that it is the same in each build. */
const HOSTNAME = "buildkitsandbox";

const etcMounts = (
  { netns, hostGateway, dns }: StepNetwork,
  hosts: readonly string[],
  folder: string,
): ContainerSpec["mounts"] => {
  const own = netns === "host" ? (readTextIfExists("/etc/hosts") ?? "") : LOOPBACK.join("\n");
  const host = readTextIfExists("/etc/resolv.conf") ?? "";
  const files = {
    hosts: `${own.trimEnd()}\n${extraHosts([`${HOSTNAME}:127.0.0.1`, ...hosts], hostGateway)}`,
    "resolv.conf": resolvConfFile({ network: dns, dns: [], search: [], options: [], host }),
  };
  return Object.entries(files).map(([name, text]) => {
    writeFileSync(join(folder, name), text, { mode: 0o644 });
    return bindMount(join(folder, name), `/etc/${name}`, true);
  });
};

/** What the runtime must create to mount something at these targets, the deepest paths first. */
const mountPointsOf = (tree: Tree, targets: readonly string[]): string[] => {
  const points = new Set<string>();
  for (const target of targets.filter((path) => path !== SHARED_MEMORY))
    for (let path = resolvePath(tree, target); tree.get(path) === undefined; path = parentOf(path)) points.add(path);
  return [...points].sort().reverse();
};

/** Removes those that are still empty. */
const removeMountPoints = async (upper: string, points: readonly string[]): Promise<void> => {
  using cleanup = new DisposableStack();
  const root = cleanup.adopt(openSync(upper, "r"), closeSync);
  for (const point of points)
    await withPlace(root, point, (path) => {
      const stat = lstatSync(path);
      if (stat.isDirectory()) rmdirSync(path);
      else if (stat.isFile() && stat.size === 0) unlinkSync(path);
      // It has other files, or it was in another mount.
    }).catch(() => {});
};

const limitsOf = (start: BuildStart): ContainerSpec["limits"] => {
  const { memoryBytes, memorySwapBytes, cpuShares, cpusetCpus, cpusetMems, cpuQuotaUs, cpuPeriodUs } = start;
  const nanoCpus = quotaToNanoCpus(cpuQuotaUs, cpuPeriodUs);
  return { memoryBytes, memorySwapBytes, cpuShares, cpusetCpus, cpusetMems, nanoCpus, pids: 0 };
};

const networkOf = (name: string, context: StepContext): Promise<StepNetwork> =>
  // A deployer only gets the node's network if the whole build has it.
  context.network(name === "none" || (name === "host" && !context.start.limits) ? name : undefined);

/** The mount as a part of a key. Where its files come from does not matter. */
const inputOf = (mount: Mount, source: Source | undefined): object => ({ ...mount, files: source?.digest });

export const prepareRun = async (run: Run, runtime: StepRuntime, context: StepContext): Promise<PreparedStep> => {
  const { start, signal } = context;
  const { args, env, user, cwd, network } = run;
  const { hosts, ulimits, shmSizeBytes } = start;
  const sources: (Source | undefined)[] = [];
  for (const mount of run.mounts)
    sources.push("files" in mount && mount.files ? await context.sourceOf(mount.files) : undefined);

  const specOf = async (folders: StepFolders, rootfs: string, undo: AsyncDisposableStack): Promise<ContainerSpec> => {
    const connected = await networkOf(network, context);
    const provided = await provideMounts(run.mounts, sources, folders, context, undo);
    const sharedMemory = shmSizeBytes > 0 ? [tmpfsMount(SHARED_MEMORY, shmSizeBytes)] : [];
    const variables = new Map([...proxyVariables(start.args), ...[...env, ...provided.env].map(splitPair)]);
    return {
      // On the node's network, raw sockets could read the traffic of all containers.
      ...Settings.fromPartial({ ulimits, capDrop: connected.netns === "host" ? ["NET_RAW"] : [] }),
      ...{ id: folders.id, taskName: folders.id, rootfs, netns: connected.netns, hostname: HOSTNAME, args, user, cwd },
      env: [...variables].map((pair) => pair.join("=")),
      mounts: [...etcMounts(connected, hosts, folders.disk), ...sharedMemory, ...provided.mounts],
      ...{ files: [], limits: limitsOf(start), stopSignal: "SIGKILL", logPath: "", logLimits: undefined },
    };
  };

  const mounts = run.mounts.map((mount, i) => inputOf(mount, sources[i]));
  return {
    inputs: { args, env, user, cwd, mounts, network: [network, start.network], hosts, ulimits, shmSizeBytes },
    async run(parent, print) {
      await using folders = runtime.createFolders();
      await using undo = new AsyncDisposableStack();
      const { merged, upper } = mountLayers(parent.layers, folders.disk);
      const spec = await specOf(folders, merged, undo);
      const tree = layerTree(parent.layers);
      // As in Docker, these stay in the image.
      for (const name of ["dev", "proc", "sys"]) if (tree.get(name) === undefined) mkdirSync(join(merged, name), 0o755);
      const points = mountPointsOf(
        tree,
        spec.mounts.map(({ target }) => target),
      );
      const { code, reason } = await runtime.run(spec, print, signal);
      if (reason !== undefined) await print("stderr", Buffer.from(`${reason.text}\n`));
      if (code !== 0)
        throw new TswarmError("invalid", coded("build_step_failed", { command: run.shown, exitCode: code }));
      await undo.disposeAsync();
      await unmountRootfs({ dir: folders.disk });
      await removeMountPoints(upper, points);
      return await addLayer(packFiles(upper, "", { isLayer: true }), context);
    },
  };
};
