// The rows for images and backups.
import { join } from "node:path";
import { startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { folderStorage, PASSWORD } from "#test-cluster/e2e/backup-storage.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import type { Feature } from "./row.ts";
import { IMAGE } from "./site.ts";
import { createSmallFiles } from "./streams.ts";

/** Copies real files of all sizes, which are the same on every machine: those of the npm packages. */
const copyPackages = (bytes: number, folder: string): string =>
  `mkdir -p ${folder}; cd ${ROOT}; find node_modules/ -type f -printf '%s %p\\n' | sort -k 2 |
   awk 'sum + $1 < ${bytes} { sum += $1; sub(/^[0-9]+ /, ""); print }' | tar -c -T - | tar -x -C ${folder}`;

export const image: Feature = async (site, scale) => {
  const { manager: on, worker, secondWorker, clients, data, cluster } = site;
  const [name, context] = [`localhost/large:${scale}`, join(data, `image${scale}`)];
  site.sh(on, copyPackages(scale * 33e6, context));
  site.sh(
    on,
    `printf 'FROM ${IMAGE}\\nCOPY . /app\\n' >${context}/Dockerfile; ${clients.tsctl} build -q -t ${name} ${context}`,
  );
  const registry = await startRegistry(join(data, "registry"), { address: on.ipv4, netns: on.netns });
  const copy = `docker://${registry.host}/large:${scale}`;
  site.sh(
    on,
    `${clients.tsctl} image save -o ${context}.tar ${name}; skopeo copy -q --dest-tls-verify=false oci-archive:${context}.tar ${copy}`,
  );

  const receivers = [worker, secondWorker];
  const inParallel = (scripts: string[]): string =>
    `${scripts.map((script, i) => `(${script}) & pid${i}=$!`).join("\n")}\nwait $pid0; wait $pid1`;
  const pull = (host: string): string => `
    ${cluster.command(host, "skopeo").join(" ")} copy -q --src-tls-verify=false ${copy} dir:${data}/pulled-${host}
    cd ${data}/pulled-${host}
    for layer in $(jq -r '.layers[].digest[7:]' manifest.json); do mkdir $layer.files; tar -xf $layer -C $layer.files; done`;
  const ours = {
    on,
    script: inParallel(receivers.map((node) => `${clients.tsctl} run --rm --node ${node.name} ${name} true`)),
    cleanUp() {
      for (const { socket } of receivers)
        site.sh(on, `${ROOT}/bin/tsctl --host unix:${socket} image rm --force ${name}`);
    },
  };
  const peer = {
    name: "skopeo and tar",
    on,
    script: inParallel(receivers.map((node) => pull(node.name))),
    cleanUp: () => site.sh(on, `rm -r ${data}/pulled-*`),
  };
  return [{ name: "an image to two nodes", ours, peer, goal: 1.5, close: registry.close }];
};

export const backup: Feature = async (site, scale) => {
  const { manager: on, clients, data, cluster } = site;
  const name = `backup${scale}`;
  const storage = folderStorage(cluster);
  const stack = {
    services: {
      db: {
        image: IMAGE,
        command: "sleep 9999",
        volumes: ["data:/data"],
        deploy: { placement: { constraints: [`node.hostname==${on.name}`] } },
      },
    },
    volumes: { data: { "x-backup": { schedule: "0 3 1 1 *" } } },
  };
  const restic = `RESTIC_PASSWORD='${PASSWORD}' restic --quiet --repo ${data}/${name} --cache-dir ${data}/cache`;
  site.sh(
    on,
    `${clients.tsctl} secret create ${name} ${storage.secretFile}
    ${clients.tsctl} cluster update --backup-repository ${storage.url}${scale} --backup-secret ${name}
    echo '${JSON.stringify(stack)}' | ${clients.tsctl} stack deploy -c - ${name}
    ${restic} init`,
  );
  const folder = site.sh(on, `${clients.tsctl} volume ls --filter name=${name}_data --format '{{.Mountpoint}}'`);
  // Each round saves new files.
  const cleanUp = (): void => createSmallFiles(site, folder, scale * 2_000);
  cleanUp();
  const ours = { on, script: `${clients.tsctl} backup now ${name}_data`, cleanUp };
  return [
    {
      name: "backup now",
      ours,
      peer: { name: "restic", on, script: `${restic} backup ${folder}`, cleanUp },
      goal: 1.5,
    },
  ];
};
