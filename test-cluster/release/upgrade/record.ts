// Records a sample of the data that 0.3.0 or a later build stores, with what its tsctl prints about it. The archive contains:
//   manager/, worker/   the data folders of two nodes. The manager is locked, and has a snapshot and a log
//   backup              locked too
//   config.json         tsctl's contexts
//   printed.json        `Printed`
//   etcd/               see record-format-3.ts
//   repository/         see record-operations.ts
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type Build, descendsFrom, RELEASE_0_4 } from "#test-cluster/release/upgrade/builds.ts";
import { type Client, lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import {
  addFormat3,
  moveToEtcd,
  printFormat3,
  type Site,
  storeEtcd,
} from "#test-cluster/release/upgrade/record-format-3.ts";
import { addOperations, readTables } from "#test-cluster/release/upgrade/record-operations.ts";
import {
  addAlerts,
  addLedger,
  addStack,
  addWireGuard,
  storeQuorumAlert,
} from "#test-cluster/release/upgrade/record-stacks.ts";
import { type Printed, type PrintedObjects, samplePath } from "#test-cluster/release/upgrade/sample.ts";

/** node1 creates the cluster. node2 restores its backup, which makes it write a snapshot. node3 is a worker. */
export const RECORDED_NODES = 3;
const [FIRST, MANAGER, WORKER] = ["node1", "node2", "node3"];

const IMAGE = "localhost/tiny:1";
/** The image has no programs, so that the sample stays small. */
const SHELL = `--mount type=bind,source=/bin/busybox,target=/busybox,readonly ${IMAGE} /busybox sh -c`;
/** Mount points, files of this machine, and the kernel's working files. */
const LEFT_OUT = ["merged", "work", "resolv.conf", "attach", "ctl", "winsz", "seccomp.bpf", ".cache"];

const sha256 = (path: string): string => createHash("sha256").update(readFileSync(path)).digest("hex");

/** Writes an image with one small file, as `docker save` would. Returns the path of the archive. */
const writeImage = (dir: string): string => {
  const write = (name: string, content: unknown): void => writeFileSync(join(dir, name), JSON.stringify(content));
  const pack = (name: string, ...files: string[]): string => {
    run("tar", ["--create", "--file", name, ...files], { cwd: dir });
    return join(dir, name);
  };
  write("greeting", "hello");
  const rootfs = { type: "layers", diff_ids: [`sha256:${sha256(pack("layer.tar", "greeting"))}`] };
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  write("image.json", { architecture, os: "linux", config: { Env: ["A=1"] }, rootfs });
  write("manifest.json", [{ Config: "image.json", RepoTags: [IMAGE], Layers: ["layer.tar"] }]);
  return pack("image.tar", "manifest.json", "image.json", "layer.tar");
};

const printObjects = async (tsctl: Client): Promise<PrintedObjects> => {
  const printed: Record<string, PrintedObjects[string]> = {};
  for (const kind of ["node", "network", "service", "secret", "config"])
    printed[kind] = JSON.parse(await tsctl(`${kind} inspect`, ...lines(await tsctl(`${kind} ls -q`))));
  printed.task = JSON.parse(await tsctl("inspect", ...lines(await tsctl("ps -a -q"))));
  return printed;
};

const addFirstObjects = async (tsctl: Client, dir: string): Promise<void> => {
  await tsctl("network create --attachable --ipv6 --subnet 10.77.0.0/24 --label tier=back backend");
  await tsctl("network create -d bridge --opt icc=false local");
  const limits = "--limit-memory 64m --reserve-cpu 0.01 --update-order start-first --restart-max-attempts 3";
  await tsctl(`service create -d --name idle --replicas 0 -e MODE=fast -l team=a ${limits} ${IMAGE} /greeting`);
  writeFileSync(join(dir, "content"), "kept\n");
  await tsctl("secret create password", join(dir, "content"));
  await tsctl("config create settings", join(dir, "content"));
};

const addContainers = async (tsctl: Client): Promise<void> => {
  const forever = "echo up; exec /busybox sleep 9999";
  const web = "--name web --replicas 2 --network backend -p 8080:80";
  await tsctl(`node update --label-add rack=a ${WORKER}`);
  await tsctl(`service create -d ${web} --secret password --config settings ${SHELL}`, forever);
  const box = `run -d --name box --node ${WORKER} --network local -p 8081:80 -v files:/files ${SHELL}`;
  await tsctl(box, `echo kept > /files/file; ${forever}`);
  await tsctl(`run -d --name ended --node ${WORKER} ${SHELL}`, "echo bye; /busybox sleep 1; exit 3");
  await eventually("the containers run", 30_000, async () => lines(await tsctl("ps -q")).length === 4);
};

/** Longer than the delays with which agents save their view and report their tasks. */
const SETTLE_MS = 3_000;

const parse = (line: string): Record<string, string> => JSON.parse(line);
const rows = async (tsctl: Client, line: string) => lines(await tsctl(line, "--format", "{{json .}}")).map(parse);

const siteOf = (cluster: MixedCluster, build: Build): Site => ({
  hosts: cluster.hosts,
  tsctl: cluster.client(build, MANAGER),
  manager: MANAGER,
  worker: WORKER,
});

/** Leaves a manager and a worker. The first manager is lost, with a volume. */
const createNodes = async (cluster: MixedCluster, build: Build): Promise<void> => {
  const { hosts } = cluster;
  const { dir } = hosts.layout;
  const [first, manager] = [cluster.client(build, FIRST), cluster.client(build, MANAGER)];
  const image = writeImage(dir);
  for (const node of [FIRST, MANAGER, WORKER]) {
    await cluster.start(build, node);
    await cluster.client(build, node)("image load --input", image);
  }
  await cluster.init(build, FIRST, "--dispatcher-heartbeat=10s");
  await addFirstObjects(first, dir);
  await addLedger(first, SHELL);
  await first("cluster backup", join(dir, "first-backup"));
  await hosts.kill(FIRST);
  await manager(`cluster restore --advertise-addr ${hosts.node(MANAGER).ipv4}`, join(dir, "first-backup"));
  await cluster.join(build, WORKER, "worker", MANAGER);
  await eventually(`${FIRST} is removed`, 60_000, () => manager(`node rm --force ${FIRST}`));
};

const fill = async (site: Site, build: Build, sample: string): Promise<void> => {
  const hasRecords = descendsFrom(build.name, RELEASE_0_4);
  await addContainers(site.tsctl);
  await addStack(site, IMAGE, hasRecords);
  await addOperations(site, SHELL, sample);
  await addFormat3(site, SHELL);
  await site.tsctl("context create lab --host unix:/run/lab.sock");
  if (!hasRecords) return;
  await addAlerts(site);
  await addWireGuard(site);
};

const stopNodes = async (cluster: MixedCluster): Promise<void> => {
  for (const node of [WORKER, MANAGER]) await cluster.stop(node);
};

const startNodes = async (cluster: MixedCluster, build: Build): Promise<void> => {
  for (const node of [MANAGER, WORKER]) await cluster.start(build, node);
  const tsctl = cluster.client(build, MANAGER);
  await eventually("the worker is connected", 30_000, () => tsctl("exec mapped /busybox true"));
};

const storeWithLog = async (cluster: MixedCluster, build: Build, sample: string): Promise<void> => {
  const site = siteOf(cluster, build);
  const { hosts, tsctl } = site;
  await sleep(SETTLE_MS);
  await tsctl("cluster backup", join(sample, "backup"));
  const printed: Printed = {
    commit: build.name,
    unlockKey: cluster.unlockKey(),
    objects: await printObjects(tsctl),
    tables: await readTables(build, join(sample, "backup"), cluster.unlockKey()),
    images: await rows(cluster.client(build, WORKER), "image ls --no-trunc"),
    volumes: (await rows(tsctl, "volume ls")).filter(({ Node }) => Node === WORKER),
    contexts: await rows(tsctl, "context ls"),
    format3: await printFormat3(site),
  };
  await stopNodes(cluster);
  writeFileSync(join(sample, "printed.json"), JSON.stringify(printed));
  cpSync(join(hosts.layout.dir, "config.json"), join(sample, "config.json"));
  for (const [role, node] of Object.entries({ manager: MANAGER, worker: WORKER }))
    run("cp", ["--archive", "--one-file-system", join(hosts.node(node).dir, "data"), join(sample, role)]);
};

const storeWithEtcd = async (cluster: MixedCluster, build: Build, sample: string): Promise<void> => {
  const site = siteOf(cluster, build);
  await startNodes(cluster, build);
  const etcd = await moveToEtcd(site, join(sample, "backup"));
  await sleep(SETTLE_MS);
  const printed = { objects: await printObjects(site.tsctl), format3: await printFormat3(site) };
  await stopNodes(cluster);
  await storeEtcd(site, etcd, printed, join(sample, "etcd"));
  if (!descendsFrom(build.name, RELEASE_0_4)) return;
  await startNodes(cluster, build);
  await etcd.kill("etcd1");
  await storeQuorumAlert(site, join(sample, "manager"));
};

/** @param next replaces `build` on all nodes before their data is stored, and is then asked only to read */
export const record = async (cluster: MixedCluster, name: string, build: Build, next?: Build): Promise<void> => {
  const target = samplePath(name);
  if (existsSync(target)) throw new Error(`${target} exists. Samples are never replaced: choose another name`);
  const sample = join(cluster.hosts.layout.dir, "sample");
  mkdirSync(sample);
  await createNodes(cluster, build);
  await fill(siteOf(cluster, build), build, sample);
  if (next !== undefined) {
    await stopNodes(cluster);
    await startNodes(cluster, next);
  }
  await storeWithLog(cluster, next ?? build, sample);
  if (next === undefined) await storeWithEtcd(cluster, build, sample);
  const excluded = LEFT_OUT.map((left) => `--exclude=${left}`);
  run("tar", ["--create", "--gzip", "--sparse", "--file", target, "--directory", sample, ...excluded, "."]);
  process.stdout.write(`       SHA-256 ${sha256(target)}\n`);
};
