// The cases that the recorded samples lack (test-cluster/release/upgrade/agent-folders.test.ts).
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { readReplacedFile } from "#base/node/replaced-file.ts";
import { loadView, messageIn, unknownView, withChecksum } from "#node-agent/cluster/session/view.ts";
import { readRecord } from "#node-agent/containers/runtime/container-record.ts";
import { dnsHandoverPath } from "#node-agent/network/dns/dns-servers.ts";
import { loadTasks, saveTask } from "#node-agent/tasks/reconcile/task-files.ts";
import { Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";
import { IngressAddress, Network, Task } from "#proto/gen/types.ts";
import { ADDRESS_LIST_TAG } from "#proto/model/earlier-shapes.ts";
import { DEFAULT_LIMITS } from "#specs/container/logging.ts";
import { migrateFolders } from "./migrate.ts";

describe("old files of the agent", () => {
  let dataDir: string;
  beforeEach(() => {
    dataDir = mkdtempSync(join(tmpdir(), "tswarm-migrate-"));
  });
  afterEach(() => rmSync(dataDir, { recursive: true }));

  const migrate = (): Promise<void> => migrateFolders({ dataDir, runDir: join(dataDir, "run"), logger: silentLogger });
  const write = (name: string, content: object | string): void => {
    const path = join(dataDir, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, typeof content === "string" || content instanceof Buffer ? content : JSON.stringify(content));
  };
  const read = (name: string): string => readFileSync(join(dataDir, name), "utf8");
  const hex = (digit: string): string => digit.repeat(64);
  const writeImages = (...digits: string[]): void => {
    const imageOf = (digit: string) => ({
      digest: `sha256:${hex(digit)}`,
      names: [],
      configDigest: `sha256:${hex("0")}`,
      layers: [],
    });
    write("images/index.json", { version: 1, images: digits.map(imageOf), layers: {} });
  };
  const writeTask = (task: Parameters<typeof Task.fromPartial>[0]): void =>
    saveTask(join(dataDir, "tasks"), Task.fromPartial({ status: {}, spec: { container: {} }, ...task }));

  /** Reading it fails with EIO. */
  const makeUnreadable = (name: string): string => {
    const path = join(dataDir, name);
    mkdirSync(dirname(path), { recursive: true });
    symlinkSync("/proc/self/mem", path);
    return path;
  };

  for (const name of ["images/index.json", "view.bin", dnsHandoverPath("run")])
    it(`keep the agent from starting if ${name} can't be read, and name it`, async () => {
      const path = makeUnreadable(name);
      expect(String(await migrate().catch(String))).to.include(`${path}: failed to migrate`);
    });

  describe("containers", () => {
    const processes = { bootId: "b", container: { pid: 2 }, conmon: { pid: 3 }, logPath: "/log", labels: {} };
    const writeContainer = (id: string, record: object = {}, config: object = {}): void => {
      write(`containers/${id}/record.json`, { ...processes, ...record });
      write(`containers/${id}/config.json`, { process: {}, ...config });
    };
    const recordOf = (id: string) => readRecord(join(dataDir, "containers", id));

    it("of format 1 get the stop signal of their task, or else of their image", async () => {
      writeImages("a");
      const rootfs = { type: "layers", diff_ids: [`sha256:${hex("1")}`] };
      write(`images/blobs/sha256/${hex("0")}`, { os: "linux", rootfs, config: { StopSignal: "SIGQUIT" } });
      const imageDigest = `sha256:${hex("a")}`;
      writeTask({ id: "own", spec: { container: { imageDigest, stopSignal: "SIGINT" } } });
      writeTask({ id: "image", spec: { container: { imageDigest } } });
      const ids = ["own", "image", "no-task"];
      for (const id of ids) writeContainer(id);
      await migrate();
      expect(ids.map((id) => recordOf(id)?.stopSignal)).to.deep.equal(["SIGINT", "SIGQUIT", "SIGTERM"]);
      expect(recordOf("own")).to.deep.include({ ...processes, logLimits: DEFAULT_LIMITS, hasExitInBundle: true });
    });

    it("of format 1 get no guessed signal while their task can't be read", async () => {
      writeContainer("a");
      makeUnreadable("tasks/a/task.bin");
      expect(String(await migrate().catch(String))).to.include("002-container-records");
      expect(recordOf("a")).to.deep.equal(processes);
    });

    it("of format 2 keep their settings, and get the hooks of their configuration", async () => {
      const record = { stopSignal: "SIGHUP", hasStartHooks: false, hasOwnSeccomp: true, memoryPath: "/shm" };
      writeContainer("a", record, { hooks: { poststop: [{}] } });
      await migrate();
      expect(recordOf("a")).to.deep.equal({ ...processes, ...record, hasStopHooks: true, hasDefaultTerm: false });
    });

    it("get an OOM score, and keep limits that are too large for JavaScript", async () => {
      write("containers/a/config.json", '{"process":{"rlimits":[{"hard":18446744073709551615}]}}');
      await migrate();
      expect(read("containers/a/config.json")).to.match(/"hard":18446744073709551615}\],"oomScoreAdj":\d+/);
    });

    it("keep the agent from starting on a full disk only while they are old", async () => {
      const fill = (): void => expect(() => write("fill", "x".repeat(1 << 20))).to.throw("ENOSPC");
      execFileSync("mount", ["-t", "tmpfs", "-o", "size=64k", "none", dataDir]);
      try {
        writeContainer("a");
        fill();
        expect(await migrate().catch((error: Error) => error.message)).to.include("not full");
        expect(recordOf("a")).to.deep.equal(processes);
        rmSync(join(dataDir, "fill"));
        await migrate();
        rmSync(join(dataDir, "migrations"));
        fill();
        await migrate();
        execFileSync("mount", ["-o", "remount,ro", dataDir]);
        await migrate();
        expect(recordOf("a")?.stopSignal).to.equal("SIGTERM");
      } finally {
        execFileSync("umount", [dataDir]);
      }
    });

    it("are migrated beside a damaged one", async () => {
      for (const name of ["record.json", "config.json"]) write(`containers/a/${name}`, "{");
      writeContainer("b");
      await migrate();
      expect([read("containers/a/record.json"), recordOf("b")?.stopSignal]).to.deep.equal(["{", "SIGTERM"]);
      expect(read("containers/b/config.json")).to.include("oomScoreAdj");
    });
  });

  it("a view with a checksum can have the items of a leader of format 1", async () => {
    const value = { serviceId: "web", backends: [{ taskId: "w1", ipv4: "10.0.0.5" }] };
    const message = Assignments.fromPartial({
      kind: Assignments_Kind.COMPLETE,
      put: [
        { key: "network/in", item: { $case: "network", value: { id: "in", spec: { ingress: true } } } },
        { key: "service/n/web", item: { $case: "service", value: { ...value, networkId: "n" } } },
        { key: "publish/web", item: { $case: "publish", value } },
      ],
    });
    write("view.bin", withChecksum(Assignments.encode(message).finish()));
    await migrate();
    const { services, published } = loadView(join(dataDir, "view.bin"));
    const addresses = [...services, ...published].map(([key, { backends }]) => `${key} ${backends[0]?.ipv4}`);
    expect(addresses).to.deep.equal(["service/n/web 10.0.0.5", "publish/in/web 10.0.0.5"]);
  });

  it("a view that lists the nodes' addresses in its network gets their endpoints, once", async () => {
    const entry = IngressAddress.encode({ networkId: "node1", ipv4: "10.0.0.2", ipv6: "" }).finish();
    const _unknownFields = { [ADDRESS_LIST_TAG]: [Uint8Array.of(entry.length, ...entry)] };
    const value = { ...Network.fromPartial({ id: "in" }), _unknownFields };
    const message = Assignments.fromPartial({ kind: Assignments_Kind.COMPLETE });
    message.put.push({ key: "network/in", item: { $case: "network", value } });
    write("view.bin", withChecksum(Assignments.encode(message).finish()));
    await migrate();
    rmSync(join(dataDir, "migrations"));
    await migrate();
    const [, ...added] = Assignments.decode(messageIn(readReplacedFile(join(dataDir, "view.bin"))!)!).put;
    expect(added).to.have.length(1);
    expect(added[0]!.item!.value).to.include({ networkId: "in", nodeId: "node1", ipv4: "10.0.0.2" });
  });

  it("a damaged view gets no checksum", async () => {
    const message = Assignments.fromPartial({ kind: Assignments_Kind.COMPLETE, sequence: 1, put: [{ key: "a" }] });
    write("view.bin", withChecksum(Assignments.encode(message).finish()).subarray(0, -5));
    await migrate();
    expect(loadView(join(dataDir, "view.bin"))).to.equal(unknownView);
  });

  it("statuses with only texts get their codes", async () => {
    const text = "task: out of memory (exit 137)";
    writeTask({ id: "a", status: { error: text, restartReason: text } });
    await migrate();
    const info = { code: "out_of_memory", args: { exitCode: "137" } };
    const { status } = loadTasks(join(dataDir, "tasks")).tasks[0]!;
    expect(status).to.deep.include({ error: text, errorInfo: info, restartInfo: info });
  });
});
