import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import {
  type ConnectNetworkRequest,
  type ExecInput,
  type ExecOutput,
  type LogsRequest,
  type LogsResponse,
  type RunContainerRequest,
  type StatsRequest,
  StatsResponse,
} from "#proto/gen/control.ts";
import { HealthState, NetworkAttachmentConfig, NodeImage, PortMode, Task, TaskState } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { FakeCluster, type FakeOptions, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const ID = "box-0123456789abcdefghijk";
const { TASK_COMPLETE, TASK_FAILED, TASK_NEW, TASK_REJECTED, TASK_RUNNING, TASK_SHUTDOWN } = TaskState;

/**
 * A cluster in which one container goes through `statuses`. `lines` is its output.
 * @param failures how often the connection to the container is lost
 */
const setup = (statuses: object[], lines: string[] = [], failures = 0) => {
  const cluster = new FakeCluster();
  const task = Task.fromPartial({ id: ID, name: "box", status: { state: TASK_NEW } });
  const log = lines.map((text, i) => ({
    ...{ taskId: ID, nodeId: "n", atUs: 1_000 + Math.floor(i / 2), stderr: text.startsWith("!") },
    data: Buffer.from(text),
    partial: false,
  }));
  const put = (status: object) => {
    const known = cluster.tasks.get(ID)!;
    if (known.status!.state < TASK_COMPLETE) cluster.putTask({ ...known, status: { ...task.status!, ...status } });
  };
  const asked: LogsRequest[] = [];
  const sent: ExecInput["input"][] = [];
  const control = fakeControl({
    runContainer: async (_: RunContainerRequest) => {
      cluster.putTask(task);
      void (async () => {
        for (const status of statuses) {
          await new Promise((next) => setTimeout(next, 5));
          put(status);
        }
      })();
      return { task, warnings: [] };
    },
    getTask: async () => {
      const found = cluster.tasks.get(ID);
      if (!found) throw fieldError("not_found", "task", "it is gone", "See `tsctl ps`");
      return { task: found };
    },
    stopContainer: async () => {
      put({ state: TASK_SHUTDOWN, exitCode: 143 });
      return { task: cluster.tasks.get(ID) };
    },
    removeContainer: async () => {
      const gone = cluster.tasks.get(ID)!;
      cluster.tasks.delete(ID);
      cluster.emit("remove", { $case: "task", value: gone });
      return { id: ID };
    },
    attach: async function* (
      inputs: AsyncIterable<ExecInput>,
      { signal }: { signal: AbortSignal },
    ): AsyncGenerator<ExecOutput> {
      sent.push((await inputs[Symbol.asyncIterator]().next()).value?.input);
      for (const text of lines) {
        const value = Buffer.from(text);
        yield { output: text.startsWith("!") ? { $case: "stderr", value } : { $case: "stdout", value } };
      }
      if (sent.length <= failures) throw new TswarmError("not_leader", "this manager is no longer the leader");
      const status = () => cluster.tasks.get(ID)?.status;
      while (status() !== undefined && status()!.state < TASK_COMPLETE) {
        if (signal.aborted) throw new TswarmError("cancelled", "cancelled");
        await new Promise((next) => setTimeout(next, 5));
      }
      const { error = "", exitCode = 0 } = status() ?? {};
      if (error !== "") yield { output: { $case: "error", value: error } };
      yield { output: { $case: "exitCode", value: error === "" ? exitCode : 125 } };
    },
    /** The first stream fails after three lines. */
    logs: async function* (request: LogsRequest): AsyncGenerator<LogsResponse> {
      const isFirst = asked.push(request) === 1;
      const newer = log.filter((line) => line.atUs >= (request.seen[ID] ?? 0));
      yield { lines: isFirst ? newer.slice(0, 3) : newer, warnings: [] };
      if (isFirst && newer.length > 3) throw new TswarmError("not_leader", "this manager is no longer the leader");
    },
  });
  const run = (line: string[], options: FakeOptions = {}) => tsctl(cluster, line, { ...options, control });
  const calls = (name: string) => cluster.calls.filter(([called]) => called === name).map(([, request]) => request);
  return { cluster, run, calls, sent };
};

describe("tsctl run", () => {
  it("creates a container on the connected node, with Docker's flags", async () => {
    const sent: RunContainerRequest[] = [];
    const cluster = new FakeCluster();
    const running = Task.fromPartial({ id: ID, meta: { version: 1 }, status: { state: TASK_RUNNING } });
    const control = fakeControl({
      getTask: async () => ({ task: running }),
      runContainer: async (request: RunContainerRequest) => {
        sent.push(request);
        return { task: Task.fromPartial({ id: ID }), warnings: ["so so"] };
      },
    });
    const line =
      "run -d --rm --name box --network name=back,ip=10.0.0.9 --network lan -p 8080:80 -e A=1 -v /srv:/data:ro " +
      "--tmpfs /run:size=1m --hostname h --dns 192.0.2.53 --add-host db:192.0.2.9 --cap-add NET_ADMIN --user 1:2 -w /tmp -l a=b " +
      "-m 64m --cpus 0.5 --pids-limit 20 --stop-timeout 3 --restart no image ls -l";
    const ran = await tsctl(cluster, line.split(" "), { control });
    expect(ran).to.deep.equal({ out: `${ID}\n`, err: "warning: so so\n", code: 0 });
    const { name, node, spec, ports } = sent[0]!;
    expect([name, node]).to.deep.equal(["box", cluster.nodes[0]!.id]);
    expect(ports).to.have.length(1);
    expect(ports[0]).to.include({ published: 8080, target: 80, mode: PortMode.HOST });
    expect(spec!.networks).to.deep.equal([
      NetworkAttachmentConfig.fromPartial({ target: "back", ipv4: ["10.0.0.9"] }),
      NetworkAttachmentConfig.fromPartial({ target: "lan" }),
    ]);
    expect(spec!.limits).to.deep.equal({ memoryBytes: 64 * 1024 * 1024, nanoCpus: 5e8, pids: 20, generic: [] });
    const container = spec!.container!;
    expect(container).to.deep.include({ args: ["ls", "-l"], env: { A: "1" }, hostname: "h", dns: ["192.0.2.53"] });
    expect(container).to.deep.include({ hosts: ["db:192.0.2.9"], capAdd: ["NET_ADMIN"], user: "1:2", dir: "/tmp" });
    expect(container).to.deep.include({ stopGraceMs: 3_000, labels: { a: "b", [AUTO_REMOVE_LABEL]: "true" } });
    expect(container.mounts.map((m) => [m.type, m.source, m.target, m.readOnly, m.tmpfsSizeBytes])).to.deep.equal([
      ["bind", "/srv", "/data", true, 0],
      ["tmpfs", "", "/run", false, 1024 * 1024],
    ]);
    await tsctl(cluster, "run -d --node node-2 --ip 10.0.0.7 --network-alias x --network back image".split(" "), {
      control,
    });
    expect(sent[1]!.node).to.equal("node-2");
    expect(sent[1]!.spec!.networks).to.deep.equal([
      NetworkAttachmentConfig.fromPartial({ target: "back", ipv4: ["10.0.0.7"], aliases: ["x"] }),
    ]);
  });

  it("names all unsupported flags at once, before it connects", async () => {
    const { err, code } = await tsctl(undefined, [
      ...["run", "-m", "lots", "--restart", "sometimes", "-v", "a b:/x", "-p", "mode=ingress,target=80"],
      ...["--ip", "10.0.0.7", "--network", "a", "--network", "b", "image"],
    ]);
    expect(code).to.equal(125);
    for (const flag of ["--memory", "--restart", "--volume", "--publish"]) expect(err).to.include(flag);
    expect(err).not.to.include("--limit-memory");
    expect(
      (await tsctl(undefined, ["run", "--ip", "10.0.0.7", "--network", "a", "--network", "b", "i"])).err,
    ).to.include("--ip: the container has several networks");
    expect((await tsctl(undefined, ["run", "-it", "image"])).err).to.equal(
      "tsctl: --tty: standard input is not a terminal. To use a pipe, leave out --tty.\n",
    );
    const both = await tsctl(undefined, ["run", "--rm", "--restart", "always", "image"]);
    expect(both.err).to.include("--rm: the container would be restarted");
  });

  it("--detach returns when the container runs, or reports why it can't", async () => {
    for (const [status, err, code] of [
      [{ state: TASK_RUNNING }, "", 0],
      [{ state: TASK_FAILED, exitCode: 1 }, "", 0],
      [{ state: TASK_NEW, error: "no suitable node" }, "waiting: no suitable node\n", 0],
      [{ state: TASK_REJECTED, error: "no way" }, "tsctl: box did not run: no way\n", 125],
      [{ state: TASK_REJECTED, error: "not found", exitCode: 127 }, "tsctl: box did not run: not found\n", 127],
    ] as const)
      expect(await setup([status]).run(["run", "-d", "image"])).to.deep.equal({ out: `${ID}\n`, err, code });
  });

  it("passes on the output unchanged, and exits with the container's exit code", async () => {
    const running = [{ state: TASK_RUNNING }, { state: TASK_FAILED, exitCode: 7 }];
    const { run, sent } = setup(running, ["one\x1b[1m", "!two\n", "three"]);
    const ran = await run(["run", "--name", "box", "image"]);
    expect(ran).to.deep.equal({ out: "one\x1b[1mthree", err: "!two\n", code: 7 });
    const value = { ref: ID, stdin: false, stdout: true, stderr: true, size: undefined, nodeId: "", run: 0 };
    expect(sent).to.deep.equal([{ $case: "attach", value }]);
  });

  it("connects again when the leader changes, but not if that would lose input", async () => {
    const statuses = [{ state: TASK_RUNNING }, {}, {}, {}, {}, {}, {}, {}, {}, { state: TASK_FAILED, exitCode: 7 }];
    const { err, code } = await setup(statuses, ["x"], 1).run(["run", "image"]);
    expect([err, code]).to.deep.equal([
      "warning: the connection was lost, so some output may be missing: see `tsctl logs`\n",
      7,
    ]);
    expect((await setup(statuses, ["x"], 1).run(["run", "-i", "image"])).err).to.match(/no longer the leader/);
  });

  it("prints the node's warning about a detached container", async () => {
    const { err } = await setup([{ state: TASK_RUNNING, warning: "so so" }]).run(["run", "-d", "image"]);
    expect(err).to.equal("warning: so so\n");
  });

  it("reports why the container has to wait, and why it failed to start", async () => {
    const waits = { state: TASK_NEW, error: "no suitable node" };
    const rejected = { state: TASK_REJECTED, error: "port 80/tcp is in use by x" };
    const { run } = setup([waits, ...Array(10).fill(waits), rejected]);
    const { err, code } = await run(["run", "image"]);
    expect(err).to.equal("waiting: no suitable node\ntsctl: port 80/tcp is in use by x\n");
    expect(code).to.equal(125);
  });

  it("--attach connects only some streams", async () => {
    const running = [{ state: TASK_RUNNING }, { state: TASK_COMPLETE }];
    const attached = async (...flags: string[]) => {
      const { run, sent } = setup(running);
      const { out } = await run(["run", ...flags, "image"]);
      const { value } = sent[0] as { value: { stdin: boolean; stdout: boolean; stderr: boolean } };
      return [value.stdin, value.stdout, value.stderr, out];
    };
    expect(await attached("-a", "stderr")).to.deep.equal([false, false, true, ""]);
    expect(await attached("-i", "-a", "stdout")).to.deep.equal([false, true, false, ""]);
    // Nothing else tells the user which container has the input.
    expect(await attached("-a", "stdin")).to.deep.equal([true, false, false, `${ID}\n`]);
  });

  it("Ctrl-C leaves the container running with --sig-proxy=false", async () => {
    const interrupt = new AbortController();
    const { cluster, run } = setup([{ state: TASK_RUNNING }]);
    setTimeout(() => interrupt.abort(), 30);
    expect((await run(["run", "--sig-proxy=false", "image"], { interrupt: interrupt.signal })).code).to.equal(130);
    expect(cluster.tasks.get(ID)!.status!.state).to.equal(TASK_RUNNING);
  });

  it("Ctrl-C stops the container", async () => {
    const interrupt = new AbortController();
    const { cluster, run } = setup([{ state: TASK_RUNNING }]);
    const running = run(["run", "image"], { interrupt: interrupt.signal });
    while (cluster.tasks.size === 0) await new Promise((next) => setTimeout(next, 5));
    setTimeout(() => interrupt.abort(), 30);
    const ran = await running;
    expect(ran).to.deep.equal({ out: "", err: "", code: 143 });
  });
});

describe("tsctl ps, stop, rm, network connect", () => {
  it("ps lists containers that have not ended, including those of services; -a lists all", async () => {
    const { cluster, run, calls } = setup([]);
    const at = NOW - 300_000;
    const node = cluster.nodes[1]!;
    cluster.putTask(
      Task.fromPartial({
        ...{ id: ID, name: "box", nodeId: node.id, meta: { createdAt: at - 1 } },
        status: {
          ...{ state: TASK_RUNNING, at, health: { state: HealthState.HEALTH_HEALTHY }, error: "it hangs" },
          imageCommand: ["/entry"],
        },
        spec: { container: { image: "localhost/tools:1", args: ["sleep", "infinity", "and more"] } },
        ports: [{ published: 8080, target: 80, mode: PortMode.HOST, protocol: 1 }],
      }),
    );
    cluster.putTask(
      Task.fromPartial({
        ...{
          id: "done",
          name: "web.1",
          serviceId: "s",
          serviceName: "web",
          nodeId: node.id,
          meta: { createdAt: at },
        },
        status: { state: TASK_FAILED, at, exitCode: 3 },
      }),
    );
    const { out, err } = await run(["ps", "-a"]);
    expect(err).to.equal("");
    expect(out.split("\n").map((line) => line.split(/ {2,}/))).to.deep.equal([
      ["CONTAINER ID", "IMAGE", "COMMAND", "CREATED", "STATUS", "NODE", "PORTS", "NAMES"],
      ["done", "5 minutes ago", "Exited (3) 5 minutes ago", "node-2", "web.1"],
      [
        ...[
          "box-01234567",
          "localhost/tools:1",
          '"/entry sleep infini…"',
          "5 minutes ago",
          "Up 5 minutes (healthy): it hangs",
          "node-2",
        ],
        ...["*:8080->80/tcp", "box"],
      ],
      [""],
    ]);
    await run(["ps", "-q", "--filter", "name=b"]);
    await run(["ps", "--filter", "status=exited"]);
    const latest = await run(["ps", "-q", "--latest"]);
    expect([latest.out, (await run(["ps", "-q", "-n", "5"])).out]).to.deep.equal(["done\n", "done\nbox-01234567\n"]);
    const filters = calls("listTasks").map((request) => (request as { filters: unknown }).filters);
    expect(filters).to.deep.equal([
      [],
      [
        { key: "name", values: ["b"] },
        { key: "status", values: ["created", "running", "paused", "restarting"] },
      ],
      [{ key: "status", values: ["exited"] }],
      [],
      [],
    ]);
  });

  it("ps --size adds the sizes of files, and says which node has not sent them", async () => {
    const { cluster } = setup([]);
    const [one, two] = cluster.nodes;
    one!.description!.images.push(NodeImage.fromPartial({ digest: "sha256:1", sizeBytes: 5_000_000 }));
    const container = { imageDigest: "sha256:1" };
    for (const [name, nodeId] of [
      ["box", one!.id],
      ["far", two!.id],
    ] as const)
      cluster.putTask(Task.fromPartial({ id: name, name, nodeId, spec: { container } }));
    const control = fakeControl({
      async *stats({ files }: StatsRequest) {
        expect(files).to.equal(true);
        yield StatsResponse.fromPartial({ containers: [{ taskId: "box", filesBytes: 12_000 }] });
        yield StatsResponse.fromPartial({ error: "node node-2 is not connected" });
      },
    });
    const sizes = await tsctl(cluster, ["ps", "-s", "--format", "{{.Names}}: {{.Size}}"], { control });
    expect(sizes).to.deep.equal({
      out: "box: 12kB (virtual 5.01MB)\nfar: \n",
      err: "warning: node node-2 is not connected\n",
      code: 0,
    });
    expect((await tsctl(cluster, ["ps", "--size"], { control })).out).to.match(/NAMES +SIZE\n/);
  });

  it("rm --volumes removes the volumes without a name on their node, unless others use them", async () => {
    const { cluster } = setup([]);
    const volumes = ["a", "b"].map((digit) => digit.repeat(64));
    const mounts = [...volumes, "data"].map((source) => ({
      type: "volume",
      source,
      target: `/${source}`,
      anonymous: source !== "data",
    }));
    const task = Task.fromPartial({ id: ID, name: "box", nodeId: "n7", spec: { container: { mounts } } });
    const removed: object[] = [];
    let isThere = true;
    const control = fakeControl({
      getTask: async () => {
        if (isThere) return { task };
        throw fieldError("not_found", "task", "it is gone", "See `tsctl ps`");
      },
      removeContainer: async () => {
        isThere = false;
        return { id: ID };
      },
      removeVolume: async (volume: object) => {
        removed.push(volume);
        throw fieldError("conflict", "volume", "another container uses it", "Remove it first");
      },
    });
    expect(await tsctl(cluster, ["rm", "-v", "box"], { control })).to.deep.equal({ out: "box\n", err: "", code: 0 });
    expect(removed).to.deep.equal(volumes.map((name) => ({ name, node: "n7" })));
  });

  it("logs of a standalone container have no prefix, as in Docker", async () => {
    const { cluster, run } = setup([], ["one", "!two"]);
    cluster.putTask(Task.fromPartial({ id: ID, name: "box", status: { state: TASK_RUNNING } }));
    expect(await run(["logs", "box"])).to.deep.equal({ out: "one\n", err: "!two\n", code: 0 });
  });

  it("stop and rm wait until they are done", async () => {
    const { cluster, run } = setup([]);
    cluster.putTask(Task.fromPartial({ id: ID, name: "box", status: { state: TASK_RUNNING } }));
    expect(await run(["stop", "box"])).to.deep.equal({ out: "box\n", err: "", code: 0 });
    expect(cluster.tasks.get(ID)!.status!.state).to.equal(TASK_SHUTDOWN);
    expect(await run(["rm", "-f", "box"])).to.deep.equal({ out: "box\n", err: "", code: 0 });
    expect(cluster.tasks.size).to.equal(0);
    expect(TASK_COMPLETE).to.be.lessThan(TASK_SHUTDOWN);
  });

  it("network connect sends all settings, and names wrong flags", async () => {
    const cluster = new FakeCluster();
    const sent: ConnectNetworkRequest[] = [];
    const control = fakeControl({
      connectNetwork: async (r: ConnectNetworkRequest) => {
        sent.push(r);
        return { warnings: [] };
      },
    });
    const line =
      "network connect --ip 10.0.0.9 --alias a --alias b --gw-priority 5 --mac-address 02:42:00:00:00:01 back web.1";
    expect(await tsctl(cluster, line.split(" "), { control })).to.deep.equal({ out: "", err: "", code: 0 });
    const config = { ipv4: ["10.0.0.9"], aliases: ["a", "b"], gatewayPriority: 5, mac: "02:42:00:00:00:01" };
    expect(sent).to.deep.equal([
      { network: "back", task: "web.1", config: NetworkAttachmentConfig.fromPartial(config), allowOpening: undefined },
    ]);
    const wrong = await tsctl(undefined, "network connect --gw-priority x --driver-opt y=z back web.1".split(" "));
    expect(wrong.err).to.match(/--gw-priority.*\n.*--driver-opt/);
  });
});
