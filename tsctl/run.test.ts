import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { type DiskRequest, DiskResponse, type ExecInput, ResolveImage } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import {
  NetworkAttachmentConfig,
  NetworkSpec,
  Node,
  NodeAvailability,
  NodeRole,
  NodeState,
  SharedFile,
  Task,
  TaskSpec,
  TaskState,
  UpdateState,
} from "#proto/gen/types.ts";
import type { NodeLocal } from "#tsctl/cli.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const { TASK_FAILED, TASK_PREPARING, TASK_RUNNING } = TaskState;
const create = ["service", "create", "--name", "web", "--replicas", "2"];

describe("tsctl service", () => {
  it("create passes arguments after the image to the container, and follows the tasks until they are stable", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PREPARING }, { state: TASK_RUNNING }];
    const ran = await tsctl(cluster, [
      ...create,
      "--network",
      "backend",
      "localhost/web:1",
      "sh",
      "-c",
      "exit 1",
      "--name",
      "x",
    ]);
    expect(ran.err).to.equal("");
    expect(ran.code).to.equal(0);
    expect(ran.out).to.match(/^web-0123456789\w+\noverall progress: 0 out of 2 tasks\n/);
    expect(ran.out).to.match(/\nverify: Waiting to verify[^\n]*\nverify: Service web converged\n$/);
    const spec = [...cluster.services.values()][0]!.spec!;
    expect(spec.task!.container!.args).to.deep.equal(["sh", "-c", "exit 1", "--name", "x"]);
    expect(spec.task!.networks).to.deep.equal([NetworkAttachmentConfig.fromPartial({ target: "backend" })]);
  });

  it("create --detach prints only the id, and -q hides progress", async () => {
    const cluster = new FakeCluster();
    expect((await tsctl(cluster, [...create, "-d", "i"])).out).to.equal("web-0123456789abcdefghijk\n");
    expect(cluster.calls.map(([name]) => name)).to.deep.equal(["createService"]);
    expect((await tsctl(new FakeCluster(), [...create, "-q", "i"])).out).to.equal("web-0123456789abcdefghijk\n");
  });

  it("restarts the monitor time when a task fails during it", async () => {
    const cluster = new FakeCluster();
    let failed = false;
    cluster.onTask = (task) => {
      if (task.slot !== 2) return [{ state: TASK_RUNNING }];
      setTimeout(() => {
        failed = true;
        cluster.putTask({ ...task, status: { ...task.status!, state: TASK_FAILED, error: "exit 7" } });
        setTimeout(
          () =>
            cluster.putTask({
              ...task,
              id: "again",
              meta: { version: 0, createdAt: NOW + 5, updatedAt: 0 },
              status: { ...task.status!, state: TASK_RUNNING },
            }),
          5,
        );
      }, 8);
      return [{ state: TASK_RUNNING }];
    };
    const { out } = await tsctl(cluster, [...create, "i"]);
    expect(failed).to.equal(true);
    expect(out).to.contain("2/2: failed    exit 7\n");
    expect(out).to.match(/verify: Service web converged\n$/);
  });

  it("update names the version that it read, and tries again after a conflict", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-e", "A=1", "i:1"]);
    let stale = 20;
    const control = {
      updateService: async (request: Parameters<Control["updateService"]>[0]) => {
        if (stale-- > 0) throw new TswarmError("stale_version", "changed meanwhile");
        return cluster.control.updateService(request);
      },
    };
    const ran = await tsctl(cluster, ["service", "update", "--image", "i:2", "--env-add", "B=2", "web"], { control });
    expect(ran.err).to.equal("");
    expect(ran.out).to.match(/^web\n[\s\S]*verify: Service web converged\n$/);
    const service = [...cluster.services.values()][0]!;
    expect(service.spec!.task!.container).to.deep.include({ image: "i:2", env: { A: "1", B: "2" } });
    expect(stale).to.equal(-1);
  });

  it("reports why an update was paused, and fails", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i:1"]);
    cluster.onTask = (task) => {
      setTimeout(() => {
        const service = [...cluster.services.values()][0]!;
        cluster.putService({
          ...service,
          updateStatus: {
            state: UpdateState.UPDATE_PAUSED,
            startedAt: 1,
            completedAt: 0,
            message: "task failed",
          },
        });
      }, 10);
      return [{ state: TASK_FAILED, error: `no such image ${task.spec!.container!.image}` }];
    };
    const ran = await tsctl(cluster, ["service", "update", "--image", "nope:1", "web"]);
    expect(ran.code).to.equal(1);
    expect(ran.err).to.match(/^ {2}\d tasks?: no such image nope:1$/m);
    expect(ran.err).to.contain("tsctl: the update of service web is paused: task failed. See: tsctl service ps web");
  });

  it("Ctrl-C leaves the update running, and the message says how to watch it", async () => {
    const cluster = new FakeCluster();
    const controller = new AbortController();
    cluster.onTask = () => {
      setTimeout(() => controller.abort(), 30);
      return [{ state: TASK_PREPARING }];
    };
    const ran = await tsctl(cluster, [...create, "i"], { interrupt: controller.signal });
    expect(ran.code).to.equal(130);
    expect(ran.err).to.contain("Watch it with: tsctl service wait web");
    expect(cluster.services.size).to.equal(1);
  });

  it("reconnects when the stream is interrupted", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PREPARING }, { state: TASK_RUNNING }];
    let broken = 0;
    const control = fakeControl({
      followService: async function* (request: never, options: never) {
        if (broken++ === 0) throw new TswarmError("unavailable", "no leader");
        yield* cluster.control.followService(request, options);
      },
    });
    expect((await tsctl(cluster, [...create, "i"], { control })).out).to.contain("verify: Service web converged");
    expect(broken).to.equal(2);
  });

  it("scale, rollback and rm", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i:1"]);
    const scaled = await tsctl(cluster, ["service", "scale", "web=5"]);
    expect(scaled.out).to.match(/^web scaled to 5\n[\s\S]*overall progress: 5 out of 5 tasks\n[\s\S]*converged\n$/);
    const down = await tsctl(cluster, ["service", "scale", "web=1"]);
    expect(down.out).to.contain("overall progress: 1 out of 1 tasks");
    const back = await tsctl(cluster, ["service", "rollback", "web"]);
    expect(back.out).to.contain("overall progress: 5 out of 5 tasks");
    const gone = await tsctl(cluster, ["service", "rm", "web"]);
    expect([gone.out, gone.err, gone.code]).to.deep.equal(["web\n", "", 0]);
    expect((await tsctl(cluster, ["service", "rm", "web"])).err).to.equal(
      'tsctl: ref: no service "web". See tsctl service ls.\n',
    );
  });

  it("ls and ps have Docker's columns, with earlier tasks nested below their slot", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = (task) => {
      if (task.slot === 2 && cluster.tasks.size === 2)
        cluster.putTask({
          ...task,
          id: "failedbefore012345",
          desiredState: TaskState.TASK_SHUTDOWN,
          meta: { version: 0, createdAt: NOW - 600_000, updatedAt: 0 },
          status: {
            ...task.status!,
            state: TASK_FAILED,
            error: "task: non-zero exit (137) and more",
            at: NOW - 180_000,
          },
        });
      return [{ state: TASK_RUNNING }];
    };
    await tsctl(cluster, [...create, "-q", "localhost/web:1"]);
    expect((await tsctl(cluster, ["service", "ls"])).out).to.equal(
      `ID             NAME      MODE         REPLICAS   IMAGE             PORTS
web-01234567   web       replicated   2/2        localhost/web:1
`,
    );
    expect((await tsctl(cluster, ["service", "ps", "web"])).out).to.equal(
      `ID             NAME        IMAGE             NODE      DESIRED STATE   CURRENT STATE           ERROR                                  PORTS
web1v101-012   web.1       localhost/web:1   node-1    Running         Running 2 minutes ago
web2v101-012   web.2       localhost/web:1   node-2    Running         Running 2 minutes ago
failedbefore    \\_ web.2   localhost/web:1   node-2    Shutdown        Failed 3 minutes ago    "task: non-zero exit (137) and more"
`,
    );
    expect((await tsctl(cluster, ["service", "ps", "-q", "--no-trunc", "web"])).out.split("\n")[2]).to.equal(
      "failedbefore012345",
    );
    const format = "{{.Name}} {{.Error}}";
    expect((await tsctl(cluster, ["service", "ps", "--no-trunc", "--format", format, "web"])).out).to.equal(
      'web.1 \nweb.2 \nweb.2 "task: non-zero exit (137) and more"\n',
    );
    const [first] = [...cluster.tasks.values()];
    cluster.putTask({ ...first!, nodeId: "removed-node-0123456789" });
    const nodes = async (...options: string[]) =>
      (await tsctl(cluster, ["service", "ps", "--format", "{{.Node}}", ...options, "web"])).out.split("\n", 1)[0];
    expect([await nodes(), await nodes("--no-trunc")]).to.deep.equal(["removed-node", "removed-node-0123456789"]);
    const versions = await tsctl(cluster, ["service", "ps", "--format", "table {{.Name}}\\t{{.SpecVersion}}", "web"]);
    expect(versions.out).to.match(/^NAME +VERSION\nweb\.1 +\d+\n/);
    const inspected = JSON.parse((await tsctl(cluster, ["service", "inspect", "web"])).out);
    expect(inspected[0].spec).to.deep.include({ replicas: 2, endpointMode: "vip" });
    expect(
      (await tsctl(cluster, ["service", "inspect", "--format", "{{.Spec.Annotations.Name}}", "web"])).out,
    ).to.equal("web\n");
  });

  it("logs prefixes each line with task and node", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-q", "i"]);
    const [task] = [...cluster.tasks.values()];
    const lines = ["one", "two"].map((text, i) => ({
      taskId: task!.id,
      nodeId: task!.nodeId,
      atUs: (NOW + i) * 1_000 + 5,
      stderr: i === 1,
      data: Buffer.from(text),
    }));
    const control = fakeControl({
      logs: async function* () {
        yield { lines, warnings: ["node-3 does not answer"] };
      },
    });
    const ran = await tsctl(cluster, ["service", "logs", "--timestamps", "web"], { control });
    expect(ran.out).to.equal("2026-11-21T12:00:00.000005Z web.1.web1v101-012@node-1 | one\n");
    expect(ran.err).to.equal(
      "warning: node-3 does not answer\n2026-11-21T12:00:00.001005Z web.1.web1v101-012@node-1 | two\n",
    );
    expect(ran.code, "a part is missing").to.equal(1);
    expect((await tsctl(cluster, ["logs", "--follow", "web"], { control })).code).to.equal(0);
    expect((await tsctl(cluster, ["logs", "--raw", "web"], { control })).out).to.equal("one\n");
    const container = { labels: { tier: "front", other: "x" }, env: { LEVEL: "debug" } };
    const logging = { driver: "json-file", options: { labels: "tier", env: "LEVEL" } };
    cluster.putTask({ ...task!, spec: TaskSpec.fromPartial({ container: { ...container, logging } }) });
    const detailed = await tsctl(cluster, ["logs", "--raw", "--details", "web"], { control });
    expect(detailed.out).to.equal("tier=front,LEVEL=debug one\n");
    for (const bad of [
      ["--tail", "x"],
      ["--since", "yesterday-ish"],
    ])
      expect((await tsctl(undefined, ["logs", ...bad, "web"])).code).to.equal(1);
  });
});

describe("other commands", () => {
  it("node ls marks the connected node", async () => {
    expect((await tsctl(new FakeCluster(), ["node", "ls"])).out).to.equal(
      `ID               HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION   FREE
node1-012345 *   node-1     Ready     Active         Leader           0.1.0
node2-012345     node-2     Ready     Active         Reachable        0.1.0
node3-012345     node-3     Down      Active                          0.1.0
`,
    );
    expect(
      (await tsctl(new FakeCluster(), ["node", "ls", "--format", "table {{.Hostname}}\\t{{.Role}}"])).out,
    ).to.equal("HOSTNAME   ROLE\nnode-1     manager\nnode-2     manager\nnode-3     worker\n");
    const json = (await tsctl(new FakeCluster(), ["node", "ls", "--format", "json"])).out.split("\n")[0]!;
    expect(JSON.parse(json)).to.deep.include({ ID: "node1-012345", Self: true });
  });

  it("node ls and inspect show reserved and free resources", async () => {
    const gpu = (count: number, ...names: string[]) => ({ kind: "gpu", count, names });
    const disk = (count: number) => ({ kind: "disk", count, names: [] });
    const node = Node.fromPartial({
      id: "n1",
      description: { resources: { nanoCpus: 4e9, memoryBytes: 8 * 2 ** 30, generic: [gpu(0, "a", "b"), disk(3)] } },
    });
    const view = {
      node,
      reserved: { nanoCpus: 1.5e9, memoryBytes: 2 ** 30, pids: 0, generic: [disk(1), gpu(0, "b"), disk(1)] },
      reachability: "",
      leader: false,
    };
    const control = { listNodes: async () => ({ nodes: [view] }), getNode: async () => ({ node: view }) };
    const run = async (...line: string[]) => (await tsctl(new FakeCluster(), ["node", ...line], { control })).out;
    expect(await run("ls", "--format", "{{.Free}}")).to.equal("2.5 CPUs, 7GiB\n");
    const inspected = await run("inspect", "--pretty", "n1");
    expect(inspected).to.match(/Reserved: +1\.5 CPUs, 1GiB\nFree: +2\.5 CPUs, 7GiB\n/);
    expect(inspected).to.match(/Generic resources:\n +gpu=a,b \(1 free\)\n +disk=3 \(1 free\)\n/);
  });

  it("node ls and inspect name failing components of an agent", async () => {
    const cluster = new FakeCluster();
    cluster.nodes[1]!.description!.componentErrors = ["networking: EMFILE: too many open files"];
    const listed = await tsctl(cluster, ["node", "ls"]);
    expect(listed.out).to.match(/node-1 +Ready .*\n.*node-2 +Degraded .*\n.*node-3 +Down /);
    expect(listed.err).to.equal("node-2 gets no new tasks: networking: EMFILE: too many open files\n");
    const inspected = await tsctl(cluster, ["node", "inspect", "--pretty", "node-2"]);
    expect(inspected.out).to.match(/^Failing:\s+networking: EMFILE: too many open files$/m);
  });

  it("lists of tasks show when a node is down instead of the last known state", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, ["service", "create", "-q", "--name", "web", "i"]);
    const status = { ...cluster.nodes[0]!.status!, state: NodeState.NODE_DOWN, since: NOW - 15_000 };
    const node = { ...cluster.nodes[0]!, status };
    const control = {
      listNodes: async () => ({ nodes: [{ node, reachability: "", leader: false, reserved: undefined }] }),
    };
    const run = async (...line: string[]) => (await tsctl(cluster, line, { control })).out;
    expect(await run("service", "ps", "--format", "{{.CurrentState}}", "web")).to.equal("Node down 15 seconds ago\n");
    expect(await run("ps", "--format", "{{.Status}}")).to.equal("Node down 15 seconds ago\n");
  });

  it("draining a node reports how many tasks leave, and waits for them with --wait", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, ["service", "create", "-q", "--name", "web", "--replicas", "2", "i"]);
    const [first, second] = [...cluster.tasks.values()];
    const own = Task.fromPartial({
      id: "own",
      name: "box",
      desiredState: TaskState.TASK_RUNNING,
      status: { state: TaskState.TASK_RUNNING },
    });
    cluster.tasks.clear();
    for (const task of [first!, second!, own]) cluster.putTask(task);
    const drain = ["node", "update", "--availability", "drain", "node-2"];
    const told =
      "warning: a drain does not move containers, so these keep running on node-2: box\n" +
      "2 tasks leave node-2. Watch them with: tsctl node ps node-2\n";
    const overtaken = await tsctl(cluster, [...drain, "--wait"]);
    expect(overtaken.code).to.equal(1);
    expect(overtaken.err).to.include("was ended by another change");
    cluster.nodes[1]!.spec!.availability = NodeAvailability.DRAIN;
    expect(await tsctl(cluster, drain)).to.deep.equal({ out: "node-2\n", err: told, code: 0 });
    const waiting = tsctl(cluster, [...drain, "--wait"]);
    for (const task of [first!, second!]) {
      await new Promise((resolve) => setTimeout(resolve, 5));
      cluster.putTask({ ...task, status: { ...task.status!, state: TaskState.TASK_SHUTDOWN } });
    }
    expect(await waiting).to.deep.equal({ out: "node-2\n", err: told, code: 0 });
    expect((await tsctl(undefined, ["node", "update", "--wait", "node-2"])).err).to.contain("--availability drain");
  });

  it("node update --deadline limits the time of a drain, also of one in progress, and inspect shows it", async () => {
    const cluster = new FakeCluster();
    const drain = ["node", "update", "--availability", "drain", "--deadline", "10m", "node-2"];
    cluster.nodes[1]!.spec!.availability = NodeAvailability.DRAIN;
    await tsctl(cluster, drain);
    expect(cluster.calls.find(([name]) => name === "updateNode")![1]).to.include({ drainDeadlineMs: 600_000 });
    cluster.nodes[1]!.drainDeadline = NOW + 600_000;
    const inspect = async (...flags: string[]) => (await tsctl(cluster, ["node", "inspect", ...flags, "node-2"])).out;
    expect(await inspect("--pretty")).to.match(/^Drain deadline: +in 10 minutes$/m);
    expect(await inspect("-f", "{{.DrainDeadline}}")).to.equal("2026-11-21T12:10:00.000Z\n");
    const refused = await tsctl(undefined, ["node", "update", "--deadline", "10m", "node-2"]);
    expect(refused.err).to.contain("--deadline: it is only supported when a node is drained. Add --availability drain");
    expect((await tsctl(undefined, [...drain.slice(0, 5), "soon", "node-2"])).err).to.contain("--deadline");
  });

  it("filters are sent to the server, with all values of a key together", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, ["service", "ls", "-f", "name=a", "--filter", "label=x=y", "-f", "name=b"]);
    expect(cluster.calls).to.deep.equal([
      [
        "listServices",
        {
          filters: [
            { key: "name", values: ["a", "b"] },
            { key: "label", values: ["x=y"] },
          ],
        },
      ],
    ]);
  });

  it("node update, promote and demote change only the given fields", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [
      "node",
      "update",
      "--availability",
      "drain",
      "--label-add",
      "dc=x",
      "--label-rm",
      "rack",
      "node-2",
    ]);
    const request = cluster.calls.find(([name]) => name === "updateNode")![1];
    expect(request).to.deep.equal({
      id: cluster.nodes[1]!.id,
      version: 2,
      drainDeadlineMs: undefined,
      spec: {
        annotations: { name: "", labels: { dc: "x" } },
        role: 2,
        availability: 3,
        tunnel: undefined,
        site: undefined,
        publicAddr: undefined,
      },
    });
    expect((await tsctl(cluster, ["node", "promote", "node-2"])).out).to.contain("is already a manager");
    expect((await tsctl(cluster, ["node", "demote", "node-2"])).out).to.contain("becomes a worker");
  });

  it("warns if something to remove does not exist", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, ["service", "create", "-q", "--name", "web", "i"]);
    const update = (...flags: string[]) => tsctl(cluster, ["service", "update", "-d", ...flags, "web"]);
    expect(await update("--env-rm", "DEBUG")).to.deep.equal({
      out: "web\n",
      err: "warning: --env-rm DEBUG: web does not have it, so nothing was removed\n",
      code: 0,
    });
    cluster.calls.length = 0;
    const network = await update("--network-rm", "nosuch");
    expect(network.err).to.equal('tsctl: --network-rm: there is no network "nosuch". See `tsctl network ls`.\n');
    const label = await tsctl(cluster, ["node", "update", "--label-rm", "nosuch", "node-2"]);
    expect(label.err).to.contain("--label-rm nosuch: node-2 has no such label");
    expect([network.code, label.code]).to.deep.equal([1, 1]);
    expect(cluster.calls.map(([name]) => name)).to.not.include.members(["updateService", "updateNode"]);
  });

  it("network create assigns addresses to the subnet of their family", async () => {
    const cluster = new FakeCluster();
    const line =
      "network create -d overlay --subnet 10.77.0.0/24 --subnet fd00::/64 --gateway fd00::1 --ip-range 10.77.0.128/25 --aux-address r=10.77.0.5 -o mtu=1400 --label a=b --internal --attachable backend";
    expect((await tsctl(cluster, line.split(" "))).code).to.equal(0);
    expect((cluster.calls[0]![1] as { spec: unknown }).spec).to.deep.equal(
      NetworkSpec.fromPartial({
        annotations: { name: "backend", labels: { a: "b" } },
        driver: "overlay",
        options: { mtu: "1400" },
        internal: true,
        attachable: true,
        ipv4: true,
        ipv6: true,
        ipam: [
          { subnet: "10.77.0.0/24", range: "10.77.0.128/25", gateway: "", reserved: { r: "10.77.0.5" } },
          { subnet: "fd00::/64", range: "", gateway: "fd00::1", reserved: {} },
        ],
      }),
    );
  });

  it("stack deploy sends the specs of the file", async () => {
    const cluster = new FakeCluster();
    const files = { "s.yaml": "services: { web: { image: $IMAGE } }" };
    const ran = await tsctl(cluster, ["stack", "deploy", "-d", "-c", "s.yaml", "demo"], {
      files,
      env: { IMAGE: "i:1" },
    });
    expect(ran.out).to.equal("Creating network demo_default\nCreating service demo_web\n");
  });

  it("stack deploy lists ignored keys once, and translates errors of the manager to lines of the file", async () => {
    const cluster = new FakeCluster();
    const yaml = "services:\n  web:\n    image: i\n    expose: [80]\n    ports:\n      - 8080:80\n";
    const deploy = () =>
      tsctl(cluster, ["stack", "deploy", "-d", "-c", "s.yaml", "demo"], { files: { "s.yaml": yaml } });
    const accepted = await deploy();
    expect([accepted.code, accepted.err]).to.deep.equal([0, "Ignoring unsupported options: expose\n"]);
    cluster.stackError = fieldError("conflict", "services[0].ports[0].published", "service x has it", "Use another");
    const refused = await deploy();
    expect(refused.code).to.equal(1);
    expect(refused.err).to.contain("tsctl: services.web.ports[0], line 6, column 9: service x has it. Use another.\n");
  });

  it("passes on whether registries are asked for images", async () => {
    const files = { "s.yaml": "services: { web: { image: i } }" };
    const flags = ["--with-registry-auth", "--resolve-image", "never"];
    const cluster = new FakeCluster();
    const auth = { items: [] };
    const local = { getRegistryAuth: async () => auth };
    const ran = await tsctl(cluster, ["stack", "deploy", "-d", ...flags, "-c", "s.yaml", "Demo"], { files, local });
    expect(ran.err).to.contain(
      "this node has no credentials for docker.io. Log in first: tsctl login -u USER docker.io\n",
    );
    await tsctl(cluster, ["service", "create", "--no-resolve-image", "--name", "a", "-d", "i"]);
    await tsctl(cluster, ["service", "update", "--no-resolve-image", "--image", "j", "-d", "a"]);
    await tsctl(cluster, ["service", "update", "--image", "k", "-d", "a"]);
    // The image stays the same.
    await tsctl(cluster, ["service", "update", "--replicas", "2", "-d", "a"]);
    await tsctl(cluster, ["service", "scale", "-d", "a=3"]);
    const requests = cluster.calls.map(([method, request]) => [method, request as Record<string, unknown>] as const);
    const sent = (name: string, field: string) =>
      requests.filter(([method]) => method === name).map(([, request]) => request[field]);
    expect(sent("deployStack", "resolveImage")).to.deep.equal([ResolveImage.RESOLVE_NEVER]);
    expect(sent("deployStack", "registryAuth")).to.deep.equal([auth]);
    expect(sent("createService", "noResolveImage")).to.deep.equal([true]);
    expect(sent("updateService", "noResolveImage")).to.deep.equal([true, false, true, true]);
  });

  it("stack config warns about tests that can't be run", async () => {
    const files = { "a.yaml": "services: { web: { image: web } }\nx-tests: [{ from: web, to: db, expect: maybe }]" };
    const { err, code } = await tsctl(undefined, ["stack", "config", "-c", "a.yaml", "--name", "demo"], { files });
    expect(err).to.contain("The tests of this stack can't be run").and.contain("maybe");
    expect(code).to.equal(0);
  });

  it("stack config --skip-interpolation only merges the files", async () => {
    const files = {
      "a.yaml": "services: { web: { image: 'web:$TAG', environment: [HOME] } }",
      "b.yaml": "services: { web: { command: 'echo $$1' } }",
    };
    const line = ["stack", "config", "--skip-interpolation", "-c", "a.yaml", "-c", "b.yaml", "--name", "demo"];
    const { out } = await tsctl(undefined, line, { files, env: { TAG: "1", HOME: "/" } });
    expect(out).to.equal(
      "name: demo\nservices:\n  web:\n    image: 'web:$TAG'\n    environment:\n      - HOME\n    command: 'echo $$1'\n",
    );
  });

  it("stack deploy merges several files, and stack config shows the result", async () => {
    const files = {
      "s.yaml": "services: { web: { image: $IMAGE }, debug: { image: i, profiles: [debug] } }",
      "t.yaml": "services: { web: { user: me }, other: { image: i } }",
    };
    const options = { files, env: { IMAGE: "i:1" } };
    const both = ["-c", "s.yaml", "-c", "t.yaml"];
    const ran = await tsctl(
      new FakeCluster(),
      ["stack", "deploy", "-d", ...both, "--profile", "debug", "demo"],
      options,
    );
    expect(ran.out).to.equal(
      "Creating network demo_default\nCreating service demo_web\nCreating service demo_debug\nCreating service demo_other\n",
    );
    const { out } = await tsctl(undefined, ["stack", "config", ...both, "--name", "demo"], options);
    expect(out).to.equal("name: demo\nservices:\n  web:\n    image: i:1\n    user: me\n  other:\n    image: i\n");
  });

  it("exec reads its input only as fast as the connection accepts it", async () => {
    let read = 0;
    const input = async function* () {
      for (; read < 100; read++) yield Buffer.alloc(32 << 10);
    };
    let before = 0;
    const control = fakeControl({
      exec: async function* (inputs: AsyncIterable<ExecInput>) {
        for await (const message of inputs) {
          if (message.input?.$case === "start") await new Promise((resolve) => setTimeout(resolve, 20));
          before ||= read;
          if (message.input?.$case === "stdinClosed") break;
        }
        yield { output: { $case: "exitCode", value: 0 } };
      },
    });
    const ran = await tsctl(new FakeCluster(), ["exec", "-i", "client.1", "cat"], { control, input: input() });
    expect(ran.code).to.equal(0);
    expect(before).to.be.within(1, 16);
    expect(read).to.equal(100);
  });

  it("exec forwards the exit code and both outputs", async () => {
    const sent: unknown[] = [];
    const control = fakeControl({
      exec: async function* (inputs: AsyncIterable<unknown>) {
        for await (const input of inputs) {
          sent.push(input);
          break;
        }
        yield { output: { $case: "started", value: true } };
        yield { output: { $case: "stdout", value: Buffer.from("out") } };
        yield { output: { $case: "stderr", value: Buffer.from("err") } };
        yield { output: { $case: "exitCode", value: 3 } };
      },
    });
    const ran = await tsctl(
      new FakeCluster(),
      ["exec", "-e", "A=1", "-u", "0", "client.1", "curl", "-s", "http://web/"],
      { control },
    );
    expect(ran).to.deep.equal({ out: "out", err: "err", code: 3 });
    expect(sent[0]).to.deep.equal({
      input: {
        $case: "start",
        value: {
          ref: "client.1",
          command: ["curl", "-s", "http://web/"],
          tty: false,
          stdin: false,
          env: { A: "1" },
          user: "0",
          dir: "",
          size: undefined,
        },
      },
    });
    const cut = fakeControl({ exec: async function* () {} });
    expect((await tsctl(new FakeCluster(), ["exec", "a.1", "x"], { control: cut })).code).to.equal(1);
  });

  describe("exec with a slow peer", () => {
    const turns = async () => {
      for (let i = 0; i < 50; i++) await new Promise((resolve) => setImmediate(resolve));
    };
    const reader = (read: (inputs: AsyncIterator<ExecInput>, signal?: AbortSignal) => Promise<void>) =>
      fakeControl({
        exec: async function* (inputs: AsyncIterable<ExecInput>, options?: { signal?: AbortSignal }) {
          const iterator = inputs[Symbol.asyncIterator]();
          await iterator.next();
          await read(iterator, options?.signal);
          yield { output: { $case: "exitCode", value: 0 } };
        },
      });

    it("Ctrl-C ends a command that does not read its input", async () => {
      const input = async function* () {
        for (let i = 0; i < 100; i++) yield Buffer.from("x");
      };
      const interrupt = new AbortController();
      const control = reader(async (_, signal) => {
        await turns();
        const aborted = new Promise((resolve) => signal?.addEventListener("abort", resolve));
        interrupt.abort();
        if (!signal?.aborted) await aborted;
        throw new TswarmError("cancelled", "cancelled");
      });
      const ran = await tsctl(new FakeCluster(), ["exec", "-i", "a.1", "cat"], {
        ...{ control, input: input(), interrupt: interrupt.signal },
      });
      expect(ran).to.deep.equal({ out: "", err: "", code: 130 });
    });

    for (const signal of ["SIGINT", "SIGTERM"])
      it(`${signal} is forwarded to a command that reads its input`, async () => {
        const interrupt = new AbortController();
        const control = reader(async (inputs) => {
          interrupt.abort(signal);
          expect((await inputs.next()).value).to.deep.equal({ input: { $case: "signal", value: signal } });
        });
        const ran = await tsctl(new FakeCluster(), ["exec", "a.1", "cat"], { control, interrupt: interrupt.signal });
        expect(ran.code).to.equal(0);
      });

    it("passes on only variables that are set locally", async () => {
      let env: unknown;
      const control = fakeControl({
        exec: async function* (inputs: AsyncIterable<ExecInput>) {
          for await (const { input } of inputs) {
            env = input?.$case === "start" && input.value.env;
            break;
          }
          yield { output: { $case: "exitCode", value: 0 } };
        },
      });
      const flags = ["-e", "SET", "-e", "UNSET", "-e", "EMPTY="];
      await tsctl(new FakeCluster(), ["exec", ...flags, "a.1", "env"], { control, env: { SET: "x" } });
      expect(env).to.deep.equal({ SET: "x", EMPTY: "" });
    });

    for (const verb of ["exec", "logs"] as const)
      it(`${verb} receives output only as fast as it is read`, async () => {
        let given = 0;
        let go = () => {};
        const full = new Promise<void>((resolve) => {
          go = resolve;
        });
        const outputs = async function* () {
          for (; given < 10; given++)
            yield verb === "exec"
              ? { output: { $case: "stdout", value: Buffer.from("x") } }
              : { lines: [{ data: Buffer.from("x"), atUs: 0 }], warnings: [] };
          if (verb === "exec") yield { output: { $case: "exitCode", value: 0 } };
        };
        const running = tsctl(
          new FakeCluster(),
          verb === "exec" ? ["exec", "a.1", "x"] : ["service", "logs", "--raw", "a"],
          { control: fakeControl({ [verb]: outputs }), drained: () => full },
        );
        await turns();
        expect(given).to.equal(0);
        go();
        await running;
        expect(given).to.equal(10);
      });
  });

  it("logs --tail shows all lines of a task that starts during a change of the leader", async () => {
    const asked: { tail: number; since: number }[] = [];
    const logs = async function* ({ tail, since }: { tail: number; since: number }) {
      asked.push({ tail, since });
      if (asked.length === 1) throw new TswarmError("unavailable", "no leader yet");
      yield { lines: [{ taskId: "t1", data: Buffer.from("x"), atUs: 1 }], warnings: [] };
      if (asked.length === 2) throw new TswarmError("unavailable", "it leads no more");
    };
    const control = fakeControl({ logs });
    const ran = await tsctl(new FakeCluster(), ["service", "logs", "-f", "--tail", "1", "a"], { control });
    expect(ran.code, ran.err).to.equal(0);
    expect(asked.map(({ tail }) => tail)).to.deep.equal([1, 1, -1]);
    expect(asked[1]!.since).to.equal(0);
    expect(asked[2]!.since).to.be.within(NOW, NOW + 1_000);
  });

  it("secret inspect and config inspect --pretty show what Docker shows", async () => {
    const getFile = async ({ secret, ref }: { secret: boolean; ref: string }) => ({
      file: SharedFile.fromPartial({
        id: "f1",
        meta: { createdAt: NOW, updatedAt: NOW + 1_000 },
        spec: { annotations: { name: ref, labels: { a: "b" } }, secret, data: Buffer.from(secret ? "" : "x=1") },
      }),
      services: ["web", "db"],
    });
    const control = fakeControl({ getFile });
    const pretty = async (kind: string) =>
      (await tsctl(new FakeCluster(), [kind, "inspect", "--pretty", "app"], { control })).out;
    const [created, updated] = [NOW, NOW + 1_000].map((at) => new Date(at).toISOString());
    const fields =
      "ID:         f1\nName:       app\nLabels:\n  a=b\n" +
      `Created at: ${created}\nUpdated at: ${updated}\nServices:   web, db\n`;
    expect(await pretty("secret")).to.equal(fields);
    expect(await pretty("config")).to.equal(`${fields}Data:\nx=1\n`);
  });

  it("image pull, history, inspect and prune show what the node answers", async () => {
    const pruned: unknown[] = [];
    const image = { digest: "sha256:1", names: ["web:1"], indexDigests: ["sha256:2"], inUse: true, layerSizes: [] };
    const config = { os: "linux", history: [{ created_by: "ADD a" }, { created_by: "CMD b", empty_layer: true }] };
    const local = {
      async *pullImage() {
        yield { image, isNew: true };
      },
      inspectImage: async () => ({ digest: "sha256:1", config: JSON.stringify(config) }),
      listImages: async () => ({ images: [image] }),
      async disk({ prune }: DiskRequest) {
        pruned.push(prune);
        return DiskResponse.fromPartial({ deletedImages: ["sha256:3"], reclaimedBytes: 1_000 });
      },
    } as unknown as Partial<NodeLocal>;
    const run = async (...args: string[]) => (await tsctl(new FakeCluster(), ["image", ...args], { local })).out;
    expect(await run("pull", "web:1")).to.equal("Digest: sha256:2\nStatus: Downloaded newer image for web:1\nweb:1\n");
    expect(await run("history", "--format", "{{.CreatedBy}} {{.Layer}}", "web:1")).to.equal(
      "CMD b false\nADD a true\n",
    );
    expect(await run("inspect", "--format", "{{.Os}} {{.RepoTags}}", "web:1")).to.match(/^linux .*web:1/);
    const control = { getTask: () => Promise.reject(new TswarmError("not_found", "no task web:1")) };
    const inspect = (...args: string[]) =>
      tsctl(new FakeCluster(), [...args, "-f", "{{.Os}}", "web:1"], { local, control });
    expect((await inspect("inspect")).out).to.equal("linux\n");
    expect((await inspect("inspect", "--type", "image")).out).to.equal("linux\n");
    expect((await inspect("inspect", "--type", "container")).err).to.contain("no task");
    expect((await inspect("container", "inspect")).err).to.contain("no task");
    expect(await run("prune", "-f", "--filter", "until=1h")).to.equal(
      "Deleted: sha256:3\nTotal reclaimed space: 1kB\n",
    );
    const filters = [{ key: "until", values: [String(NOW / 1_000 - 3_600)] }];
    expect(pruned).to.deep.equal([{ images: true, named: false, filters, buildCache: false }]);
  });

  it("image pull and push with --all-tags transfer the tags of the registry, and those of the node", async () => {
    const local = {
      listTags: async ({ onNode }: { onNode: boolean }) => ({ tags: onNode ? ["3"] : ["1", "2"] }),
      async *pullImage() {},
      pushImage: async () => ({ digest: "sha256:1" }),
    } as unknown as Partial<NodeLocal>;
    const run = async (...args: string[]) => (await tsctl(new FakeCluster(), ["image", ...args], { local })).out;
    expect(await run("pull", "-aq", "web")).to.equal("web:1\nweb:2\n");
    expect(await run("push", "-a", "web")).to.equal("Digest: sha256:1 (web:3)\n");
  });

  it("login sends the password from standard input", async () => {
    const sent: unknown[] = [];
    const local = { login: async (request: unknown) => void sent.push(request) } as unknown as Partial<NodeLocal>;
    const args = ["login", "-u", "joe", "--password-stdin", "registry.example:5000"];
    const ran = await tsctl(new FakeCluster(), args, { local, input: "secret\n" });
    expect([ran.out, sent]).to.deep.equal([
      "Login Succeeded\n",
      [{ registry: "registry.example:5000", username: "joe", password: "secret", checkOnly: false }],
    ]);
    await tsctl(new FakeCluster(), ["login", "-u", "joe", "-p", "shown"], { local });
    expect(sent[1]).to.deep.equal({ registry: "docker.io", username: "joe", password: "shown", checkOnly: false });
  });

  it("image load sends the archive in pieces", async () => {
    const sizes: number[] = [];
    const local = {
      loadImage: async (requests: AsyncIterable<{ data: Uint8Array }>) => {
        for await (const { data } of requests) sizes.push(data.length);
        return { loaded: [{ digest: "sha256:1", names: ["localhost/web:1"], sizeBytes: 1 }] };
      },
    } as unknown as Partial<NodeLocal>;
    const ran = await tsctl(new FakeCluster(), ["image", "load", "-i", "a.tar"], {
      local,
      files: { "a.tar": "x".repeat(600_000) },
    });
    expect(ran.out).to.equal("Loaded image: localhost/web:1\n");
    expect(sizes).to.deep.equal([262_144, 262_144, 75_712]);
  });

  it("cluster init prints the join command", async () => {
    const local = {
      init: async () => ({ nodeId: "n1", advertiseAddr: "10.0.0.1:2377", joinTokenWorker: "T" }),
    } as unknown as Partial<NodeLocal>;
    const ran = await tsctl(new FakeCluster(), ["cluster", "init", "--advertise-addr", "10.0.0.1"], { local });
    expect(ran.out).to.contain("    tsctl cluster join --token T 10.0.0.1:2377\n");
  });
});

describe("invalid input is refused without connecting", () => {
  const lines: [string, number, string][] = [
    ["service create --isolation process i", 1, "--isolation: it is for containers of Windows"],
    ["service update --credential-spec file://s web", 1, "--credential-spec: it is for containers of Windows"],
    ["service create --health-interval soon i", 1, '--health-interval: "soon" is not a duration'],
    ["service create --update-delay soon i", 1, '--update-delay: "soon" is not a duration'],
    ["service create --publish web i", 1, '--publish: "web" is not a port'],
    ["service update --publish-rm web x", 1, '--publish-rm: "web" is not a port'],
    ["service create", 2, "missing required argument 'image'"],
    ["service create --bogus i", 2, "unknown option '--bogus'"],
    ["service update --network back web", 2, "unknown option '--network'\n(Did you mean --network-add?)"],
    ["service update --device /dev/null web", 2, "(Did you mean --device-add?)"],
    ["service update --label-r x web", 2, "(Did you mean --label-rm?)"],
    ["node update --label a=b node-1", 2, "(Did you mean --label-add?)"],
    ["service update --limit-cpu x web", 1, '--limit-cpu: "x" is not a number of CPUs'],
    [
      "service update --rollback --image i:2 web",
      2,
      "option '--rollback' cannot be used with option '--image <image>'",
    ],
    ["service logs --tail 99999999999999999999 web", 1, "is not a number of lines"],
    ["service logs --since 99999999999999999999 web", 1, "is not a time"],
    ["service scale web", 1, "web: the number of replicas is missing"],
    ["service scale web=x", 1, 'web=x: "x" is not a whole number'],
    ["service ls --filter web", 1, '--filter: "web" is not a filter'],
    ["network create --subnet 10.0.0.0 n", 1, '--subnet: "10.0.0.0" is not a subnet'],
    ["network create --gateway 10.0.0.1 n", 1, '--gateway: there is no IPv4 subnet for "10.0.0.1"'],
    ["network create --aux-address x --subnet 10.0.0.0/8 n", 1, '--aux-address: "x" is not name=address'],
    ["network create --label =x n", 1, '--label: "=x" has no key'],
    ["node update --role boss n", 2, "argument 'boss' is invalid"],
    ["cluster init --dispatcher-heartbeat x --default-addr-pool y", 1, "has 2 problems"],
    ["cluster join 10.0.0.1:2377", 2, "required option '--token <token>'"],
    ["stack deploy -c missing.yaml demo", 1, "can't read the stack file missing.yaml"],
    ["nonsense", 2, "unknown command 'nonsense'"],
    ["events -f type=container", 2, "(Did you mean --filter type=container? Here -f means --follow.)"],
    ["events web", 2, "unexpected argument 'web'"],
    ["image build", 2, "missing required argument 'folder'"],
    ["container remove", 2, "missing required argument 'container'"],
    ["swarm init --advertise-addr 10.0.0.1", 2, "unknown command 'swarm'\n(Did you mean cluster?)"],
    ["images --help", 2, "unknown command 'images'\n(Did you mean image ls?)"],
  ];
  for (const [line, code, message] of lines)
    it(line, async () => {
      const ran = await tsctl(undefined, line.split(" "));
      expect(ran.err).to.contain(message);
      expect(ran.code).to.equal(code);
      expect(ran.out).to.equal("");
    });

  it("help shows every group", async () => {
    const { out, code } = await tsctl(undefined, ["--help"]);
    expect(code).to.equal(0);
    for (const word of ["Workloads:", "Networks and images:", "Cluster:", "Examples:", "exec", "stack"])
      expect(out).to.contain(word);
    expect((await tsctl(undefined, ["service", "create", "--help"])).out)
      .to.contain("--update-parallelism")
      .and.contain("-p, --publish")
      .and.not.contain("--isolation");
  });

  it("help of a list has a template with its own fields", async () => {
    for (const [command, template] of [
      ["node ls", "{{.ID}} {{.Hostname}}"],
      ["stack ls", "{{.Name}} {{.Services}}"],
    ] as const)
      expect((await tsctl(undefined, [...command.split(" "), "--help"])).out.replace(/\s+/g, " ")).to.contain(template);
  });
  it("help does not mention empty defaults", async () => {
    const { out } = await tsctl(undefined, ["network", "create", "--help"]);
    expect(out).to.contain("--subnet").and.not.contain("default: []");
  });
});

describe("version", () => {
  it("is shown with and without an agent", async () => {
    expect((await tsctl(undefined, ["--version"])).out).to.equal("1.2.3\n");
    const local = {
      info: async () => {
        throw new TswarmError("unavailable", "nobody");
      },
    } as unknown as Partial<NodeLocal>;
    expect((await tsctl(new FakeCluster(), ["version"], { local })).out).to.equal(
      "tsctl: 1.2.3\nAgent: not reachable\n",
    );
    const format = ["version", "--format", "{{.Client.Version}}|{{.Server.Version}}"];
    expect((await tsctl(new FakeCluster(), format, { local })).out).to.equal("1.2.3|\n");
  });
  it("and the state of the node can be formatted as in Docker", async () => {
    const answer = InfoResponse.fromPartial({
      ...{ nodeId: "n1", clusterId: "c1", role: NodeRole.MANAGER, state: "active", version: "1.2.4" },
      ...{ advertiseAddr: "10.0.0.1:2377", description: { hostname: "box" } },
    });
    const local = { info: async () => answer } as unknown as Partial<NodeLocal>;
    const show = async (...line: string[]) => (await tsctl(new FakeCluster(), line, { local })).out;
    expect(await show("version", "-f", "{{.Server.Version}}")).to.equal("1.2.4\n");
    const fields = "{{.Name}} {{.Swarm.LocalNodeState}} {{.Swarm.NodeID}} {{.Swarm.ControlAvailable}}";
    expect(await show("info", "--format", `${fields} {{.Swarm.Cluster.ID}}`)).to.equal("box active n1 true c1\n");
  });
});

describe("contexts", () => {
  const config = {
    current: "prod",
    contexts: { prod: { host: "10.0.0.1:2377", ca: "x" }, lab: { host: "unix:/lab" } },
  };
  const show = async (line: string[], options: Parameters<typeof tsctl>[2]) =>
    (await tsctl(undefined, [...line, "context", "show"], options)).out
      .split("\n")
      .slice(0, -1)
      .map((l) => l.replace(/^.*?: +/, ""));
  it("are selected by the first setting that applies, which is shown", async () => {
    const env = { TSWARM_HOST: "/run/a.sock", TSWARM_CONTEXT: "lab" };
    const testCluster = { host: "unix:/test" };
    expect(await show(["-H", "unix:///x"], { env, config })).to.deep.equal(["unix:/x", "--host"]);
    expect(await show(["-c", "lab"], { env, config })).to.deep.equal(["lab", "unix:/lab", "--context"]);
    expect(await show([], { env, config })).to.deep.equal(["unix:/run/a.sock", "environment variable TSWARM_HOST"]);
    expect(await show([], { env: { TSWARM_CONTEXT: "lab" }, config })).to.deep.equal([
      "lab",
      "unix:/lab",
      "environment variable TSWARM_CONTEXT",
    ]);
    expect(await show([], { config, testCluster })).to.deep.equal([
      "prod",
      "10.0.0.1:2377",
      "current context of /config.json",
    ]);
    expect(await show([], { testCluster })).to.deep.equal([
      "unix:/test",
      "test cluster of make up (/build/cluster/context.json)",
    ]);
    expect(await show([], {})).to.deep.equal([
      "unix:/run/tswarm/tswarm.sock",
      "default socket of this machine's agent",
    ]);
    expect((await tsctl(undefined, ["-c", "nope", "context", "show"], { config })).err).to.contain(
      'there is no context "nope"',
    );
  });
  it("rm removes contexts that are not in use", async () => {
    const { out, err, code } = await tsctl(undefined, ["context", "rm", "lab", "lab", "prod", "toString"], { config });
    expect({ out, code }).to.deep.equal({ out: "lab\n", code: 1 });
    expect(err.split("\n", 3)).to.deep.equal([
      'tsctl: name: there is no context "lab". See `tsctl context ls`.',
      "tsctl: name: prod is the current context. Run `tsctl context use default` first.",
      'tsctl: name: there is no context "toString". See `tsctl context ls`.',
    ]);
  });
  it("ls, use and create", async () => {
    expect((await tsctl(undefined, ["context", "ls"], { config })).out).to.equal(
      "NAME      HOST\nprod *    10.0.0.1:2377\nlab       unix:/lab\n",
    );
    expect((await tsctl(undefined, ["context", "use", "nope"], { config })).code).to.equal(1);
    expect((await tsctl(undefined, ["context", "create", "prod", "--host", "h:1"], { config })).err).to.contain(
      "has 2 problems",
    );
    expect((await tsctl(undefined, ["context", "create", "new", "--host", "/run/x"], { config })).out).to.match(
      /^new\n/,
    );
  });
});
