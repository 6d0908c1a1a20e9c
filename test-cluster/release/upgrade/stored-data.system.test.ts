// Opens what earlier commits have stored (record.ts), and compares it with what they have printed about it. No certificate
// is verified here, so the samples don't expire.
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import { readCertificate } from "#base/node/pki.ts";
import { claimFolders, STORED_FORMAT } from "#base/node/stored-format.ts";
import { replay } from "#control-plane/manager/recovery/replay.ts";
import type { TableName } from "#control-plane/state/types.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { createNodeStore, nodePaths } from "#node-agent/cluster/membership/node-store.ts";
import { loadView } from "#node-agent/cluster/session/view.ts";
import { eachLine } from "#node-agent/containers/logs/testing/each-line.ts";
import { openRuntime } from "#node-agent/containers/runtime/crun-runtime.ts";
import { migrateFolders } from "#node-agent/migrations/migrate.ts";
import { desiredNetworks } from "#node-agent/network/desired/desired-networks.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { openVolumes } from "#node-agent/storage/volumes/volumes.ts";
import { loadTasks, taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { Command } from "#proto/gen/store.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import {
  expectMigrates,
  expectObjects,
  knownPart,
  openLog,
  readBackup,
  useSample,
  withoutHolders,
} from "#test-cluster/release/upgrade/open-sample.ts";
import { type Printed, samplePath } from "#test-cluster/release/upgrade/sample.ts";
import { plain } from "#tsctl/output/plain.ts";

/** The SHA-256 of each sample. If one no longer opens, repair the product. Samples are only ever added. */
const SAMPLES: Readonly<Record<string, string>> = {
  "format-1": "e46bec39d237e6b49581ec8e7431e2123612f6a84736563945323af33a983b41",
  "format-1-then-2": "9b7616d4321954f88f86ef71ffbe66de6fbdd25a9d3733059d03ae9c74b88044",
  "format-2": "9d6db496101e387feeff044782142420d3dd57ba338818b6600a503d8491d1d0",
  "format-3": "8f95bd18ab0d528544fa79dc405403d628fd09fa1bd5d472d8559cce91a3238a",
  "format-3-released": "8ec9c6e1e3c03d0cc9dfed06f3856d2554f544f9e6856bb526ca294b72bd7533",
  "release-0.3.0": "c39a9c2f86e1086698f23debc2c559e0eced43f752fe1a0af8c6b2b34af0e610",
  "release-0.3.0-then-0.4.0": "10474de493fcd33e65af28b736eecac1e0bb6f2ac7cbbdd71b9299cbf010ed92",
  "release-0.4.0": "0ff091d6ac46a51082e36bfc2dee7b071b4aeb84918ad5c056d6d5e4429d6141",
};

/** The same for restic repositories. */
const REPOSITORIES = {
  "repository-1": "87648f9af3eee06056b400a223b4e6603c974b06a1e9a1112b6674f4cebbefb0",
  "repository-0.3.0": "3b8f4db913868c44bc65e2dce4060fe8599193343a0f567cf85cbc51ea7b70fe",
  "repository-sealed-1": "c0425d8c64b858aa48eb352e5bbad5d8922c14ef6c3280e447f1a3054d451cb5",
  "repository-images-1": "e2a0dc64d3c4c49e442dbcb0da00155f9d75ce8d1caa0ca0bab6f48e6f3ae7ac",
};

describe("samples of stored data", () => {
  it("exist for every format, and are as they were recorded", () => {
    const found = readdirSync(join(import.meta.dirname, "testdata")).map((file) => file.replace(".tar.gz", ""));
    const sha256 = (name: string): string =>
      createHash("sha256")
        .update(readFileSync(samplePath(name)))
        .digest("hex");
    expect(Object.fromEntries(found.map((name) => [name, sha256(name)]))).to.deep.equal({
      ...SAMPLES,
      ...REPOSITORIES,
    });
    for (let format = 1; format <= STORED_FORMAT; format++) expect(found).to.include(`format-${format}`);
  });
});

for (const name of Object.keys(SAMPLES))
  describe(`stored data: ${name}`, () => {
    /** Another build has run on it after the output was printed. */
    const isContinued = name === "format-1-then-2";
    const sample = useSample(name);
    let dir: string;
    let worker: string;
    let printed: Printed;
    const workerId = (): string => loadIdentity(join(worker, "identity"))!.nodeId;
    const workerTasks = () => printed.objects.task!.filter(({ nodeId }) => nodeId === workerId());
    const ids = (objects: Iterable<{ readonly id: string }>): string[] => [...objects].map(({ id }) => id).sort();

    before(async () => {
      [dir, worker, printed] = [sample.path(), sample.path("worker"), sample.printed()];
      claimFolders([sample.path("manager"), worker]);
      for (const dataDir of [sample.path("manager"), worker])
        await migrateFolders({ dataDir, runDir: `${dataDir}-run`, logger });
    });

    it("has all objects in the manager's snapshot and log", async () => {
      const files = await openLog(join(dir, "manager"), printed.unlockKey);
      expect(files.snapshot).to.not.equal(null);
      const { state } = await replay(nodeDisk, files);
      const { node = [], task = [], ...others } = printed.objects;
      // `ps` does not list VPN clients.
      const tasks = printed.tables?.task ?? task;
      const objects = printed.format3 === undefined ? printed.objects : withoutHolders(printed.objects);
      expectObjects(state, isContinued ? others : objects);
      expect([ids(state.all("node")), ids(state.all("task"))]).to.deep.equal([ids(node), ids(tasks)]);
      await expectMigrates(state);
      if (!isContinued) return;
      const commands = files.restart.entries.filter(({ type }) => type !== "conf");
      expect(() => commands.map(({ data }) => Command.decode(data))).to.throw("MAX_SAFE_INTEGER");
    });

    it("has all objects in the backup", async () => {
      const state = await readBackup(sample.path("backup"), printed.unlockKey);
      expectObjects(state, printed.objects);
      for (const [table, objects] of Object.entries(printed.tables ?? {}))
        expect(knownPart(plain([...state.all(table as TableName)]), objects), table).to.deep.equal(objects);
      await expectMigrates(state);
    });

    it("has the identities and addresses of the nodes", () => {
      for (const role of ["manager", "worker"]) {
        const paths = nodePaths({ dataDir: join(dir, role), runDir: dir });
        const store = createNodeStore(paths);
        expect(store.load()).to.deep.equal([]);
        expect(store.state().lockedAs !== undefined).to.equal(role === "manager");
        const identity = loadIdentity(paths.identityDir, printed.unlockKey)!;
        const node = printed.objects.node!.find(({ id }) => id === identity.nodeId)!;
        const { addr } = node.status as { addr: string };
        expect([identity.role, store.state().addresses!.advertise]).to.deep.equal([role, `${addr}:2377`]);
        const joinedAt = Date.parse((node.meta as { createdAt: string }).createdAt);
        // Certificates of format 1 don't tell the time, so they are renewed at once.
        const issuedAt = name.startsWith("format-1") ? 0 : joinedAt;
        expect(readCertificate(identity.certificatePem).issuedAt).to.be.closeTo(issuedAt, 60_000);
      }
    });

    it("has the worker's view, with the backends of virtual IPs and published ports", () => {
      const view = loadView(join(worker, "view.bin"));
      expect(ids(view.tasks.values())).to.deep.equal(ids(workerTasks()));
      const vtep = "192.168.131.3";
      const self = {
        nodeId: workerId(),
        vtep,
        ownVtep: vtep,
        dataPathPort: 4789,
        managers: [],
        hostname: "",
        labels: {},
      };
      const running = workerTasks().filter((task) => task.name !== "ended");
      const { networks, published } = desiredNetworks(view, self, new Set(ids(running)));
      const backend = networks.find((network) => network.name === "backend")!;
      expect(backend.services.map(({ backends }) => backends.length)).to.deep.equal([2]);
      expect(published.map(({ port, backends }) => `${port}: ${backends.length}`)).to.deep.equal([
        "8080: 2",
        "8081: 1",
      ]);
    });

    it("has the worker's tasks, containers and logs", async () => {
      const { tasks, incomplete } = loadTasks(join(worker, "tasks"));
      expect([ids(tasks), incomplete]).to.deep.equal([ids(workerTasks()), []]);
      for (const { id, spec, attachments } of workerTasks())
        expect(plain(tasks.find((task) => task.id === id))).to.containSubset({ spec, attachments });
      const ended = tasks.find((task) => task.name === "ended")!;
      expect(ended.status!.exitCode).to.equal(3);

      const { signal } = new AbortController();
      const all = { follow: false, tail: -1, since: 0, stdout: true, stderr: true, signal, ended: signal };
      const log = await Array.fromAsync(eachLine(taskPaths(join(worker, "tasks"), ended.id).log, all));
      expect(log.map(({ data }) => Buffer.from(data).toString())).to.include("bye");

      const folders = { stateDir: join(worker, "containers"), execDir: join(dir, "exec"), exitDir: join(dir, "exits") };
      // The processes in the records have ended. The runtime must not need crun to find that out.
      const runtime = await openRuntime({
        ...folders,
        cgroupParent: `tswarm-sample-${process.pid}`,
        crunPath: "/bin/false",
      });
      try {
        expect(ids(await runtime.list())).to.include.members(ids(tasks.filter((task) => task !== ended)));
      } finally {
        runtime.close();
      }
    });

    it("has the worker's images and volumes", async () => {
      const images = await openImageStore({ dir: join(worker, "images"), logger });
      expect(printed.images).to.have.length(1);
      for (const { Repository, Tag, ID } of printed.images) {
        const image = images.resolve(`${Repository}:${Tag}`)!;
        expect([image.digest, image.config.env]).to.deep.equal([ID, ["A=1"]]);
        expect(readFileSync(join(image.layers[0]!, "greeting"), "utf8")).to.equal('"hello"');
      }
      const options = { runDir: dir, tasks: () => [], hasEnded: () => true, onChange: () => {}, logger };
      const volumes = await openVolumes({ ...options, dir: join(worker, "volumes") }).list({ size: false });
      expect(volumes.map((volume) => volume.name)).to.deep.equal(printed.volumes.map(({ Name }) => Name));
      for (const { mountpoint } of volumes) expect(readFileSync(join(mountpoint, "file"), "utf8")).to.equal("kept\n");
    });

    it("has the contexts of tsctl", () => {
      const env = { ...process.env, TSWARM_CONFIG: join(dir, "config.json") };
      const shown = run(join(ROOT, "bin/tsctl"), ["context", "ls", "--format", "{{.Name}} {{.Host}}"], { env });
      const { Name, Host } = printed.contexts.find((context) => context.Name === "lab")!;
      expect(shown.split("\n")).to.include(`${Name} ${Host}`);
    });
  });
