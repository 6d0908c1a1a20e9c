// Compares `docker pull` of an image of 200 MB from a registry on the same host with `skopeo copy` and `tar`. Unlike those, a pull
// also checks the digests of the unpacked layers, and waits until they are on the disk. The goal is a ratio of at most 1.3.
// Usage, as root: node bench/pull.ts
import { execFileSync } from "node:child_process";
import { lstatSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { publish, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { compare } from "./measure/alternate.ts";
import { cpuSeconds, withHosts } from "./measure/cluster.ts";
import { cpuMs } from "./measure/cpu.ts";
import { docker } from "./measure/dockerd.ts";

const ROUNDS = 5;
const LAYERS = 4;
const LAYER_BYTES = 50e6;

/** Layers with real files of all sizes, which are the same on every machine: those of the npm packages. */
const createLayers = (): Buffer[] => {
  const cwd = join(ROOT, "node_modules");
  const layers = Array.from({ length: LAYERS }, () => ({ names: [] as string[], bytes: 0 }));
  for (const name of readdirSync(cwd, { recursive: true, encoding: "utf8" }).sort()) {
    const stats = lstatSync(join(cwd, name));
    const layer = layers.find(({ bytes }) => bytes + stats.size <= LAYER_BYTES);
    if (!stats.isFile() || layer === undefined) continue;
    layer.names.push(name);
    layer.bytes += stats.size;
  }
  const megabytes = layers.reduce((sum, { bytes }) => sum + bytes, 0) / 1e6;
  console.log(
    `${megabytes.toFixed(0)} MB in ${layers.flatMap(({ names }) => names).length} files and ${LAYERS} layers`,
  );
  const pack = (input: string) => execFileSync("tar", ["-c", "-T", "-"], { cwd, input, maxBuffer: 2 * LAYER_BYTES });
  return layers.map(({ names }) => pack(names.join("\n")));
};

const COPY_AND_UNPACK = `set -e
skopeo copy -q --src-tls-verify=false "docker://$1" "dir:$2"
cd "$2"
for layer in $(jq -r '.layers[].digest[7:]' manifest.json); do mkdir "$layer.files"; tar -xzf "$layer" -C "$layer.files"; done`;

await withHosts(1, async (cluster) => {
  await formCluster(cluster, 1);
  const { name, dir, netns } = cluster.node("node1");
  const data = join(dir, "registry");
  // This process can't reach the loopback interface of the node.
  const outside = await startRegistry(data);
  await publish(outside.host, "large", "1", createLayers()).finally(outside.close);
  const registry = await startRegistry(data, { netns });
  const image = `${registry.host}/large:1`;
  const socket = join(dir, "run/docker.sock");
  const copy = join(dir, "copy");
  /** Neither must wait for the writes of the other. */
  const clear = (): void => {
    docker(socket, "image", "prune", "--all", "--force");
    rmSync(copy, { recursive: true, force: true });
    execFileSync("sync", ["--file-system", dir]);
  };
  try {
    compare(
      "pull",
      {
        name: "docker pull",
        prepare: clear,
        run: () => void docker(socket, "pull", image),
        cpuSeconds: () => cpuSeconds(cluster),
      },
      {
        name: "skopeo copy and tar",
        prepare: clear,
        run: () => void cluster.onHost(name, "sh", "-c", COPY_AND_UNPACK, "sh", image, copy),
        cpuSeconds: () => cpuMs() / 1000,
      },
      ROUNDS,
    );
  } finally {
    registry.close();
  }
});
