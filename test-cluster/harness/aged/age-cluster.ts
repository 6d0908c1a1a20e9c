// Gives a real cluster the leftovers of two years of pipelines. Previews are really deployed and removed, but start no containers.
// Their builds are loaded from one archive, and their volumes are written to the nodes' disks, because the usual ways take hours.
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DATA, SPEC, type VolumeSpec } from "#node-agent/storage/volumes/volume-folder.ts";
import { ControlDefinition, DeployStackRequest, RemoveStackRequest } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { eventually, list } from "#test-cluster/e2e/fixture.ts";
import { sha256, tar } from "#test-cluster/harness/images/image-archives.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";

/** Their names are `preview-1` and so on. */
export const PREVIEWS = 500;
/** The last one has the name of the preview's image, and the others have lost it. */
const BUILDS_OF_PREVIEW = 4;
const VOLUMES = ["data", "uploads", "cache", "logs"];
const AGE_MS = 730 * 86_400_000;
const DEPLOYED_AT_ONCE = 10;

type Preview = { readonly name: string; readonly createdAt: number };

/** Each build has a small layer of its own. */
const archiveOfBuilds = async (previews: readonly Preview[]): Promise<Uint8Array> => {
  const files: { name: string; content: Uint8Array }[] = [];
  const manifest: object[] = [];
  const add = (content: Uint8Array, suffix: string): string => {
    const name = `${sha256(content)}.${suffix}`;
    files.push({ name, content });
    return name;
  };
  for (const { name, createdAt } of previews)
    for (let build = 1; build <= BUILDS_OF_PREVIEW; build++) {
      const layer = await tar([{ name: "release", content: Buffer.from(`${name} ${build}`) }]);
      const rootfs = { type: "layers", diff_ids: [`sha256:${sha256(layer)}`] };
      const config = { architecture: OWN_ARCHITECTURE, os: "linux", created: new Date(createdAt), config: {}, rootfs };
      manifest.push({
        Config: add(Buffer.from(JSON.stringify(config)), "json"),
        RepoTags: build === BUILDS_OF_PREVIEW ? [`${name}-web:latest`] : [],
        Layers: [add(layer, "tar")],
      });
    }
  return tar([{ name: "manifest.json", content: Buffer.from(JSON.stringify(manifest)) }, ...files]);
};

const loadBuilds = async (node: NodeLayout, previews: readonly Preview[]): Promise<void> => {
  const archive = join(node.dir, "builds.tar");
  writeFileSync(archive, await archiveOfBuilds(previews));
  tsctl(node, "image", "load", "--quiet", "--input", archive);
  rmSync(archive);
};

const deployAndRemove = async ({ socket }: NodeLayout, previews: readonly Preview[]): Promise<void> => {
  const channel = openChannel(`unix:${socket}`);
  const control = createClient(ControlDefinition, channel);
  const waiting = previews.values();
  const work = async (): Promise<void> => {
    for (const { name } of waiting) {
      const mounts = VOLUMES.map((volume) => `${volume}:/${volume}`);
      const web = { image: `${name}-web`, pull_policy: "never", volumes: mounts, deploy: { replicas: 0 } };
      const volumes = Object.fromEntries(VOLUMES.map((volume) => [volume, {}]));
      const { networks, services } = parseStack(JSON.stringify({ services: { web }, volumes }), { name });
      await control.deployStack(DeployStackRequest.fromPartial({ name, networks, services }));
      await control.removeStack(RemoveStackRequest.fromPartial({ name }));
    }
  };
  await Promise.all(Array.from({ length: DEPLOYED_AT_ONCE }, work)).finally(() => channel.close());
};

const writeVolumes = (node: NodeLayout, { name, createdAt }: Preview): void => {
  const labels = { "com.docker.stack.namespace": name };
  const spec: VolumeSpec = { driverOpts: {}, labels, createdAt, owners: [{ service: `${name}_web`, slot: 1 }] };
  for (const volume of VOLUMES) {
    const folder = join(node.dir, "data/volumes", `${name}_${volume}`);
    mkdirSync(join(folder, DATA), { recursive: true });
    writeFileSync(join(folder, SPEC), JSON.stringify(spec));
    writeFileSync(join(folder, DATA, "owner"), name);
  }
};

const allPreviews = (): Preview[] =>
  Array.from({ length: PREVIEWS }, (_, i) => ({
    name: `preview-${i + 1}`,
    createdAt: Date.now() - AGE_MS + i * (AGE_MS / PREVIEWS),
  }));

/** Leaves only volumes of previews, at most 2,000, and all on this node. Returns when the managers have recorded them. */
export const ageVolumes = (cluster: TestCluster, node: string, count: number): void => {
  for (const preview of allPreviews().slice(0, count / VOLUMES.length)) writeVolumes(cluster.node(node), preview);
  // The list finds the folders, and a change waits for all reports.
  for (const line of ["ls -q", `create --node ${node} recorded`, "rm recorded"])
    tsctl(cluster.node("node1"), "volume", ...line.split(" "));
};

/**
 * Leaves 500 removed previews, their 2,000 builds on `builder`, and their 2,000 volumes on all nodes. The hosts must be namespaces.
 * @param builder a manager
 */
export const ageCluster = async (cluster: TestCluster, builder: string): Promise<void> => {
  const { nodes } = cluster.layout;
  const previews = allPreviews();
  await loadBuilds(cluster.node(builder), previews);
  await deployAndRemove(cluster.node(builder), previews);
  for (const [i, preview] of previews.entries()) writeVolumes(nodes[i % nodes.length]!, preview);
  const count = (...args: string[]): number => list(cluster, builder, ...args).length;
  await eventually("the previews are gone", 30_000, () => count("network", "ls", "--filter", "name=preview-") === 0);
  const [images, volumes] = [count("image", "ls"), count("volume", "ls")];
  if (images < PREVIEWS * BUILDS_OF_PREVIEW || volumes < PREVIEWS * VOLUMES.length)
    throw new Error(`the aged cluster has only ${images} images and ${volumes} volumes`);
};
