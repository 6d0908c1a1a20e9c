// Records a sample of the data that a build stores, with what its tsctl prints about it. The archive contains:
//   manager/, worker/   the data folders of two nodes. The manager is locked, and has a snapshot and a log
//   backup              locked too
//   config.json         tsctl's contexts
//   printed.json        `Printed`
//   etcd/               from format 3 on: see record-format-3.ts
//   repository/         from 0.3.0 on: see record-operations.ts
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type Build, descendsFrom, FORMAT_2, FORMAT_3, RELEASE_0_3 } from "#test-cluster/release/upgrade/builds.ts";
import { type Client, lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { addFormat3, moveToEtcd, printFormat3, storeEtcd } from "#test-cluster/release/upgrade/record-format-3.ts";
import { addOperations, readTables } from "#test-cluster/release/upgrade/record-operations.ts";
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

const printObjects = async (tsctl: Client, kinds: readonly string[]): Promise<PrintedObjects> => {
  const printed: Record<string, PrintedObjects[string]> = {};
  for (const kind of kinds)
    printed[kind] = JSON.parse(await tsctl(`${kind} inspect`, ...lines(await tsctl(`${kind} ls -q`))));
  printed.task = JSON.parse(await tsctl("inspect", ...lines(await tsctl("ps -a -q"))));
  return printed;
};

const addFirstObjects = async (tsctl: Client, dir: string, isFormat2: boolean): Promise<void> => {
  await tsctl("network create --attachable --ipv6 --subnet 10.77.0.0/24 --label tier=back backend");
  await tsctl("network create -d bridge --opt icc=false local");
  const limits = "--limit-memory 64m --reserve-cpu 0.01 --update-order start-first --restart-max-attempts 3";
  await tsctl(`service create -d --name idle --replicas 0 -e MODE=fast -l team=a ${limits} ${IMAGE} /greeting`);
  if (!isFormat2) return;
  writeFileSync(join(dir, "content"), "kept\n");
  await tsctl("secret create password", join(dir, "content"));
  await tsctl("config create settings", join(dir, "content"));
};

const addContainers = async (tsctl: Client, isFormat2: boolean): Promise<void> => {
  const forever = "echo up; exec /busybox sleep 9999";
  const uses = isFormat2 ? "--secret password --config settings " : "";
  const web = "--name web --replicas 2 --network backend -p 8080:80 --constraint node.hostname!=node1";
  await tsctl(`node update --label-add rack=a ${WORKER}`);
  await tsctl(`service create -d ${web} ${uses}${SHELL}`, forever);
  const volume = isFormat2 ? "-v files:/files " : "";
  const box = `run -d --name box --node ${WORKER} --network local -p 8081:80 ${volume}${SHELL}`;
  await tsctl(box, `echo kept > /files/file; ${forever}`);
  await tsctl(`run -d --name ended --node ${WORKER} ${SHELL}`, "echo bye; /busybox sleep 1; exit 3");
  await eventually("the containers run", 15_000, async () => lines(await tsctl("ps -q")).length === 3);
  const isDown = async (): Promise<boolean> => (await tsctl("node ls --format {{.Status}}")).includes("Down");
  await eventually(`${FIRST} is down`, 15_000, isDown);
};

/** Longer than the delays with which agents save their view and report their tasks. */
const SETTLE_MS = 3_000;

/** Enough for the nodes to connect. The manager can't be asked: format 2 crashes on the data of format 1. */
const NEXT_MS = 15_000;

/** @param next runs on the nodes afterwards */
export const record = async (cluster: MixedCluster, name: string, build: Build, next?: Build): Promise<void> => {
  const target = samplePath(name);
  if (existsSync(target)) throw new Error(`${target} exists. Samples are never replaced: choose another name`);
  const { hosts } = cluster;
  const { dir } = hosts.layout;
  const sample = join(dir, "sample");
  mkdirSync(sample);
  const isFormat2 = descendsFrom(build.name, FORMAT_2);
  const isFormat3 = descendsFrom(build.name, FORMAT_3);
  const hasOperations = descendsFrom(build.name, RELEASE_0_3);
  const kinds = ["node", "network", "service", ...(isFormat2 ? ["secret", "config"] : [])];
  const [first, manager, worker] = [FIRST, MANAGER, WORKER].map((node) => cluster.client(build, node)) as [
    Client,
    Client,
    Client,
  ];
  const site = { hosts, tsctl: manager, manager: MANAGER, worker: WORKER };
  await Promise.all([FIRST, MANAGER, WORKER].map((node) => cluster.start(build, node)));
  const image = writeImage(dir);
  for (const tsctl of [first, manager, worker]) await tsctl("image load --input", image);
  await cluster.init(build, FIRST);
  await addFirstObjects(first, dir, isFormat2);
  await first("cluster backup", join(dir, "first-backup"));
  await hosts.kill(FIRST);
  await manager(`cluster restore --advertise-addr ${hosts.node(MANAGER).ipv4}`, join(dir, "first-backup"));
  await cluster.join(build, WORKER, "worker", MANAGER);
  await addContainers(manager, isFormat2);
  if (hasOperations) await addOperations(site, SHELL, sample);
  if (isFormat3) await addFormat3(site, SHELL);
  await manager(`context create lab ${isFormat2 ? "--host" : "--address"} unix:/run/lab.sock`);
  await sleep(SETTLE_MS);

  await manager("cluster backup", join(sample, "backup"));
  const rows = async (tsctl: Client, line: string) => lines(await tsctl(line, "--format", "{{json .}}")).map(parse);
  const tables = hasOperations ? await readTables(build, join(sample, "backup"), cluster.unlockKey()) : {};
  const printed: Printed = {
    commit: build.name,
    unlockKey: cluster.unlockKey(),
    objects: { ...(await printObjects(manager, kinds)), ...tables },
    images: await rows(worker, "image ls --no-trunc"),
    volumes: isFormat2 ? (await rows(manager, "volume ls")).filter(({ Node }) => Node !== MANAGER) : [],
    contexts: await rows(manager, "context ls"),
    format3: isFormat3 ? await printFormat3(site) : undefined,
  };
  for (const node of [WORKER, MANAGER]) await cluster.stop(node);
  if (next !== undefined) {
    for (const node of [MANAGER, WORKER]) await cluster.start(next, node);
    await sleep(NEXT_MS);
    for (const node of [WORKER, MANAGER]) await cluster.stop(node);
  }

  writeFileSync(join(sample, "printed.json"), JSON.stringify(printed));
  cpSync(join(dir, "config.json"), join(sample, "config.json"));
  for (const [role, node] of Object.entries({ manager: MANAGER, worker: WORKER }))
    run("cp", ["--archive", "--one-file-system", join(hosts.node(node).dir, "data"), join(sample, role)]);
  if (isFormat3) {
    for (const node of [MANAGER, WORKER]) await cluster.start(build, node);
    const etcd = await moveToEtcd(site, join(sample, "backup"));
    await sleep(SETTLE_MS);
    const withEtcd = { objects: await printObjects(manager, kinds), format3: await printFormat3(site) };
    for (const node of [WORKER, MANAGER]) await cluster.stop(node);
    await storeEtcd(site, etcd, withEtcd, join(sample, "etcd"));
  }
  const excluded = LEFT_OUT.map((left) => `--exclude=${left}`);
  run("tar", ["--create", "--gzip", "--sparse", "--file", target, "--directory", sample, ...excluded, "."]);
  process.stdout.write(`       SHA-256 ${sha256(target)}\n`);
};

const parse = (line: string): Record<string, string> => JSON.parse(line);
