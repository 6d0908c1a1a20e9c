// A cluster gets a repository and no other setting. A day later all its machines are lost, and so is the registry.
// The first machines begin in the past, so that the day ends at the real time, which TLS and restic use.
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, list, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import { ownFolders } from "#test-cluster/e2e/row-keepers.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import {
  createCluster,
  findCluster,
  setAgentEnvironment,
  type TestCluster,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";
import { startSshd } from "#test-cluster/release/hosts/sshd.ts";

const BUSYBOX = "localhost/busybox:1";
const KINDS = ["named", "anonymous", "bind", "image"];

/** For `node --import`. The clock is a day behind while the file exists. */
const clockBehind = (file) => `import { existsSync } from "node:fs";
const { now } = Date;
Date.now = () => now() - (existsSync(${JSON.stringify(file)}) ? 86_400_000 : 0);
globalThis.Date = new Proxy(Date, { construct: (Real, args) => new Real(...(args.length > 0 ? args : [Real.now()])) });`;

describe("a cluster with only a repository", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let registry: RegistryServer;
  let storage: Storage;
  const pathOf = (name) => join(cluster.layout.dir, name);
  const on = (node, line, ...more) => tsctl(cluster.node(node), ...line.split(" "), ...more);
  const certificates = () => join("/etc/docker/certs.d", registry.host);
  const savedSeries = () => list(cluster, "node1", "backup", "ls").map(({ Volume }) => Volume);

  const formYesterday = async () => {
    writeFileSync(pathOf("yesterday"), "");
    writeFileSync(pathOf("clock.mjs"), clockBehind(pathOf("yesterday")));
    const [first, second] = cluster.layout.nodes;
    for (const node of [first, second]) {
      setAgentEnvironment(node, [`NODE_OPTIONS=--import=${pathOf("clock.mjs")}`]);
      await cluster.startAgent(node.name);
    }
    on("node1", `cluster init --trusted-network --advertise-addr ${first.ipv4}`);
    const token = on("node1", "cluster join-token --quiet worker").trim();
    on("node2", `cluster join --advertise-addr ${second.ipv4} --token ${token} ${first.ipv4}:2377`);
  };

  /** Returns the name of an image with a VOLUME, which only the registry has. */
  const pushImage = async () => {
    const { netns, ipv4 } = cluster.node("node1");
    registry = await startRegistry(pathOf("registry"), { address: ipv4, isProtected: true, netns });
    cpSync(registry.caFile, join(certificates(), "ca.crt"));
    const image = `${registry.host}/keeper:1`;
    mkdirSync(pathOf("keeper"));
    writeFileSync(pathOf("keeper/Dockerfile"), `FROM ${BUSYBOX}\nVOLUME /data\n`);
    on("node1", `build --quiet --tag ${image} ${pathOf("keeper")}`);
    const login = `echo secret | ${ROOT}/bin/tsctl --host ${cluster.node("node1").socket} login -u joe --password-stdin`;
    cluster.onHost("node1", "sh", "-c", `${login} ${registry.host}`);
    on("node1", `image push ${image}`);
    on("node1", `image rm ${image}`);
    return image;
  };

  before(async () => {
    await findCluster("nextday")?.down();
    cluster = await createCluster({ name: "nextday", number: 242, nodes: 3 });
    const srv = ownFolders(cluster);
    for (const node of ["node1", "node2"]) cluster.onHost(node, "mkdir", `${srv}/files`);
    await formYesterday();
    on("node1", "image load --input", (await ensureImages()).images.find(({ name }) => name === BUSYBOX).archive);
    const pulled = await pushImage();
    const mounts = { named: ["data:/data"], anonymous: ["/data"], bind: [`${srv}/files:/data`], image: [] };
    const serviceOf = (kind) => ({
      image: kind === "image" ? pulled : BUSYBOX,
      command: ["sleep", "1d"],
      volumes: mounts[kind],
      deploy: { update_config: { monitor: "100ms" } },
    });
    const services = Object.fromEntries(KINDS.map((kind) => [kind, serviceOf(kind)]));
    writeFileSync(pathOf("app.json"), JSON.stringify({ services, volumes: { data: {} } }));
    on("node1", `stack deploy --with-registry-auth -c ${pathOf("app.json")} app`);
    storage = folderStorage(cluster);
    on("node1", `secret create restic ${storage.secretFile}`);
    on("node1", `cluster update --backup-repository ${storage.url} --backup-secret restic`);
  });
  after(async () => {
    registry?.close();
    if (registry !== undefined) rmSync(certificates(), { recursive: true, force: true });
    await cluster?.down();
  });

  it("saves every kind of data overnight, and gets all back on a new host without the registry", async () => {
    await eventually("the state is saved", 60_000, () => savedSeries().length > 0);
    for (const kind of KINDS) on("node1", `exec app_${kind}.1 sh -c`, `echo ${kind} >/data/note`);
    expect(new Set(savedSeries()).size, "before the night").to.equal(1);
    rmSync(pathOf("yesterday"));
    await eventually("all are saved", 180_000, () => new Set(savedSeries()).size === KINDS.length + 1);
    await eventually("all is recorded", 60_000, () => on("node1", "status").includes("Nothing is wrong"));

    registry.close();
    for (const node of ["node1", "node2"]) {
      cluster.setLink(node, false);
      await cluster.kill(node);
    }
    // It gives the host the usual paths of tsctl and of the agent's socket.
    (await startSshd(hostOf(cluster, "node3"))).close();
    await cluster.startAgent("node3");
    const repository = ["--repository", storage.url, "--secret-file", storage.secretFile];
    const restore = ["host", "restore", ...repository, "--advertise-addr", "eth0", "--timeout", "150s"];
    cluster.onHost("node3", "env", `TSWARM_CONFIG=${pathOf("contexts.json")}`, join(ROOT, "bin/tsctl"), ...restore);
    expect(KINDS.map((kind) => on("node3", `exec app_${kind}.1 cat /data/note`).trim())).to.deep.equal(KINDS);
  });
});
