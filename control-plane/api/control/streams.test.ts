import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { streamDoctor } from "#control-plane/api/control/doctor.ts";
import { streamFlows } from "#control-plane/api/control/flows.ts";
import { streamLogs } from "#control-plane/api/control/logs.ts";
import { streamStats } from "#control-plane/api/control/stats.ts";
import { listVolumes, removeVolume } from "#control-plane/api/control/volumes.ts";
import { createBroker } from "#control-plane/nodes/dispatcher/broker.ts";
import { streamProbes } from "#control-plane/nodes/dispatcher/probe.ts";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import {
  DoctorRequest,
  DoctorResponse,
  Finding,
  FlowsRequest,
  FlowsResponse,
  LogLine,
  LogsRequest,
  Probe,
  ProbeResult,
  StatsRequest,
  StatsResponse,
  Usage,
  Volume,
} from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { Network, Node, Service, Task, TaskSpec, TaskState } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const contextOf = (nodeId: string): RpcContext => ({
  peer: { nodeId, clusterId: "c", role: "worker" },
  address: "",
  signal: new AbortController().signal,
  reset: () => {},
});

/** Two nodes (n1, n2) with one task each. Every node answers each request with its frames; n2 never ends its stream. */
const setup = (frames: Readonly<Record<string, readonly AgentFrame["frame"][]>>) => {
  const clock = createManualClock();
  const state = createState();
  commit(state, (tx) => {
    const status = { state: TaskState.TASK_RUNNING };
    tx.put("service", Service.fromPartial({ id: "web", spec: { annotations: { name: "web" } } }));
    for (const id of ["n1", "n2"]) {
      tx.put("node", Node.fromPartial({ id, description: { hostname: id } }));
      tx.put("task", Task.fromPartial({ id: `task-${id}`, name: `web.${id}`, serviceId: "web", nodeId: id, status }));
    }
  });
  let ids = 0;
  const requests = [];
  const broker = createBroker(
    (nodeId, { streamId, request }) => {
      requests.push(request.value);
      const out = createQueue<AgentFrame>();
      for (const frame of [{ $case: "streamId", value: streamId } as const, ...frames[nodeId]!]) out.push({ frame });
      if (nodeId === "n1") out.end();
      void broker.serve(out, contextOf(nodeId))[Symbol.asyncIterator]().next();
      return true;
    },
    () => `s${++ids}`,
    clock,
  );
  broker.start();
  for (const id of ["n1", "n2"]) broker.connected(id);
  /** Collects the messages of one minute. Also returns whether the stream ended. */
  const gather = async <T>(stream: AsyncIterable<T>): Promise<{ answers: T[]; ended: boolean }> => {
    const result = { answers: [] as T[], ended: false };
    void (async () => {
      for await (const answer of stream) result.answers.push(answer);
      result.ended = true;
    })();
    await clock.pass(60_000);
    return result;
  };
  return { state, broker, clock, gather, requests };
};

describe("streams of several nodes", () => {
  it("drop log lines that a node sends for tasks of another node", async () => {
    const line = (taskId: string, nodeId: string) => LogLine.fromPartial({ taskId, nodeId });
    const lines = [line("task-n1", "n2"), line("task-n2", "n2")];
    const { state, broker, clock, gather } = setup({
      n1: [{ $case: "logs", value: { lines, warnings: ["forged"] } }],
      n2: [],
    });
    const request = LogsRequest.fromPartial({ ref: "task-n1" });
    const { answers } = await gather(streamLogs(state, broker, clock, request, contextOf("")));
    expect(answers).to.deep.equal([{ lines: [line("task-n1", "n1")], warnings: [] }]);
  });

  const LOSSES = {
    "its log driver is none": (tx, task) =>
      tx.put("task", { ...task, spec: TaskSpec.fromPartial({ container: { logging: { driver: "none" } } }) }),
    "its node was removed": (tx, task) => {
      tx.put("task", task);
      tx.delete("node", task.nodeId);
    },
  };
  for (const [cause, lose] of Object.entries(LOSSES))
    for (const [what, ref, desiredState, isNamed] of [
      ["skip a service's replaced task", "web", TaskState.TASK_SHUTDOWN, false],
      ["warn about a job's last task", "web", TaskState.TASK_COMPLETE, true],
      ["warn about a requested task", "task-n1", TaskState.TASK_SHUTDOWN, true],
    ] as const)
      it(`of logs ${what} if ${cause}`, async () => {
        const { state, broker, clock, gather, requests } = setup({ n1: [], n2: [] });
        commit(state, (tx) => {
          tx.delete("task", "task-n2");
          lose(tx, { ...tx.get("task", "task-n1")!, desiredState });
        });
        const stream = streamLogs(state, broker, clock, LogsRequest.fromPartial({ ref }), contextOf(""));
        const warning = { lines: [], warnings: [`web.n1 has no log, because ${cause}`] };
        expect(await gather(stream)).to.deep.equal({ answers: isNamed ? [warning] : [], ended: true });
        expect(requests).to.deep.equal([]);
      });

  describe("of logs", () => {
    const logs = (node: string, ...times: number[]) => {
      const lines = times.map((atUs) => LogLine.fromPartial({ taskId: `task-${node}`, nodeId: node, atUs }));
      return { $case: "logs" as const, value: { lines, warnings: [] } };
    };
    const current = { $case: "logsCurrent", value: true } as const;
    const timesOf = async (frames: Parameters<typeof setup>[0]): Promise<number[]> => {
      const { state, broker, clock, gather } = setup(frames);
      const request = LogsRequest.fromPartial({ ref: "web", follow: true });
      const { answers } = await gather(streamLogs(state, broker, clock, request, contextOf("")));
      return answers.flatMap(({ lines }) => lines.map(({ atUs }) => atUs));
    };

    it("are ordered by time", async () => {
      const n2 = [logs("n2", 2), logs("n2", 5, 6), current];
      expect(await timesOf({ n1: [logs("n1", 1, 3, 4), logs("n1", 7), current], n2 })).to.deep.equal([
        1, 2, 3, 4, 5, 6, 7,
      ]);
    });

    for (const [tail, wasAway, wanted] of [
      [0, false, -1],
      [5, false, -1],
      [0, true, -1],
      [5, true, 5],
    ])
      it(`with the tail ${tail} ask for ${wanted} when a node returns that left ${wasAway ? "before" : "later"}`, async () => {
        const { state, broker, clock, gather, requests } = setup({ n2: [current] });
        await clock.pass(1_000);
        const since = wanted < 0 ? clock.now() : 0;
        if (wasAway) broker.abandon("n2");
        const request = LogsRequest.fromPartial({ ref: "task-n2", follow: true, tail });
        await gather(streamLogs(state, broker, clock, request, contextOf("")));
        broker.abandon("n2");
        broker.connected("n2");
        await clock.pass(1_000);
        expect(requests.at(-1)).to.include({ tail: wanted, since });
      });

    it("don't wait long for a node that sends nothing", async () => {
      expect(await timesOf({ n1: [logs("n1", 1, 3)], n2: [logs("n2", 2)] })).to.deep.equal([1, 2, 3]);
    });
  });

  describe("of probes", () => {
    const result = (index: number, outcome = "answered") =>
      ({ $case: "probe", value: ProbeResult.fromPartial({ index, outcome }) }) as const;
    const probes = ["task-n2", "task-n1", "gone", "task-n2"].map((taskId) => Probe.fromPartial({ taskId }));

    it("have a result for each probe, whatever the nodes send", async () => {
      // n1 answers twice and for a probe that it did not get, and ends. n2 answers one of two, and says nothing more.
      const { state, broker, clock, gather } = setup({
        n1: [result(0), result(0, "refused"), result(7)],
        n2: [result(1)],
      });
      const { answers, ended } = await gather(
        streamProbes(state, broker, clock, { probes, hold: false }, contextOf("")),
      );
      expect(answers.map(({ index, outcome, error }) => `${index} ${outcome} ${error}`).sort()).to.deep.equal([
        "0 failed the node did not answer within 30 s",
        "1 answered ",
        "2 failed the task or node no longer exists",
        "3 answered ",
      ]);
      expect(ended).to.equal(true);
    });

    it("are refused if they are very long", async () => {
      const long = { $case: "probe", value: ProbeResult.fromPartial({ rules: ["x".repeat(70_000)] }) } as const;
      const { state, broker, clock, gather } = setup({ n1: [long], n2: [] });
      const request = { probes: [Probe.fromPartial({ taskId: "task-n1" })], hold: false };
      const { answers } = await gather(streamProbes(state, broker, clock, request, contextOf("")));
      expect(answers.map(({ error, rules }) => error + rules.length)).to.deep.equal(["the node's answer is too long0"]);
    });

    it("are limited in number, above all if their connections stay open", async () => {
      const { state, broker, clock } = setup({ n1: [], n2: [] });
      const many = { probes: Array.from({ length: 201 }, () => Probe.fromPartial({})), hold: true };
      const refused = await streamProbes(state, broker, clock, many, contextOf(""))
        .next()
        .catch((error: Error) => error.message);
      expect(refused).to.contain("there are 201, and at most 200 are allowed");
    });
  });

  describe("of volumes", () => {
    const volumes = (...found: Partial<Volume>[]) =>
      ({ $case: "volumes", value: { volumes: found.map((volume) => Volume.fromPartial(volume)) } }) as const;
    const results = async (frames: Parameters<typeof setup>[0]) => {
      const { state, broker, clock } = setup(frames);
      commit(state, (tx) => {
        const node = tx.get("node", "n2")!;
        putNode(tx, { ...node, description: { ...node.description!, volumes: ["db"] } });
      });
      const all = { filters: [], size: false };
      const work = [listVolumes(state, broker, all), removeVolume(state, broker, { name: "db", node: "" })];
      const settled = Promise.allSettled(work);
      await clock.pass(60_000);
      return settled;
    };

    it("keep those of stopped containers, but only on their nodes", async () => {
      const { state, broker } = setup({ n1: [volumes({ name: "db" })], n2: [volumes({ name: "db" })] });
      const spec = { container: { mounts: [{ type: "volume", source: "db" }] } };
      commit(state, (tx) => tx.put("task", Task.fromPartial({ id: "box", name: "box", nodeId: "n1", spec })));
      const refusal = await removeVolume(state, broker, { name: "db", node: "" }).catch(({ message }) => message);
      expect(refusal).to.contain("db is in use by box");
      expect(await removeVolume(state, broker, { name: "db", node: "n2" })).to.deep.equal({});
    });

    it("contain the names of those on a node that does not answer, and nothing is removed", async () => {
      const [listed, removed] = await results({ n1: [volumes({ name: "db", hostname: "forged" })], n2: [] });
      expect(listed).to.containSubset({
        value: {
          volumes: [
            { name: "db", hostname: "n1" },
            { name: "db", hostname: "n2" },
          ],
          warnings: ["node n2 did not respond within 30 s: see its agent's log"],
        },
      });
      expect(removed).to.containSubset({ reason: { code: "unavailable" } });
    });

    it("contain a warning for each that its node can't read", async () => {
      const [listed] = await results({
        n1: [volumes({ name: "logs", error: "volume.json can't be read" })],
        n2: [volumes({ name: "db" })],
      });
      expect(listed).to.containSubset({ value: { warnings: ["n1: volume.json can't be read"] } });
    });

    it("show that a task of any node uses them", async () => {
      const [, removed] = await results({
        n1: [volumes({ name: "db" })],
        n2: [volumes({ name: "db", tasks: ["db.2"] })],
      });
      expect(removed).to.containSubset({
        reason: { message: "volume: db is in use by db.2. Remove the tasks first." },
      });
    });
  });

  const doctor = (checked: number, findings: Finding[] = []) =>
    ({ $case: "doctor", value: DoctorResponse.fromPartial({ checked, findings }) }) as const;

  describe("of resource usage", () => {
    const usage = Usage.fromPartial({ nanoCpus: 5e8 });
    const stats = (...taskIds: string[]) =>
      ({
        $case: "stats",
        value: StatsResponse.fromPartial({
          hostname: "forged",
          containers: taskIds.map((taskId) => ({ taskId, taskName: "forged", usage })),
        }),
      }) as const;
    const ask = async (frames: Parameters<typeof setup>[0], request: Partial<StatsRequest>) => {
      const { state, broker, gather } = setup(frames);
      commit(state, (tx) =>
        tx.put(
          "task",
          Task.fromPartial({ id: "ended", name: "old", nodeId: "n1", status: { state: TaskState.TASK_FAILED } }),
        ),
      );
      const { answers, ended } = await gather(
        streamStats(state, broker, StatsRequest.fromPartial(request), contextOf("")),
      );
      expect(ended).to.equal(true);
      return answers
        .map(({ nodeId, hostname, error, containers }) => {
          const names = containers.map(({ taskName, usage }) => `${taskName}${usage === undefined ? "" : "=50%"}`);
          return `${nodeId} ${hostname} ${error}${names.join()}`;
        })
        .sort();
    };

    it("contain only a node's own tasks, and name the nodes that don't answer", async () => {
      expect(await ask({ n1: [stats("task-n1", "task-n2", "task-n1")], n2: [] }, {})).to.deep.equal([
        "n1 n1 web.n1=50%",
        "n2 n2 node n2 did not respond within 30 s: see its agent's log",
      ]);
    });

    it("contain the history of a node and its own services, once and with a limited length", async () => {
      const samples = Array.from({ length: 99 }, () => ({ memoryBytes: 1 }));
      const histories = ["", "web", "other", "web"].map((serviceId) => ({ serviceId, samples }));
      const { state, broker, gather } = setup({
        n1: [{ $case: "stats", value: StatsResponse.fromPartial({ histories }) }],
      });
      const request = StatsRequest.fromPartial({ nodes: ["n1"], history: true });
      const { answers } = await gather(streamStats(state, broker, request, contextOf("")));
      const lengths = answers[0]!.histories.map(({ serviceId, samples }) => [serviceId, samples.length]);
      expect(lengths).to.deep.equal([
        ["", 20],
        ["web", 20],
      ]);
    });

    it("contain the tasks of the given services, tasks and nodes", async () => {
      const frames = { n1: [stats("task-n1")], n2: [stats("task-n2")] };
      expect(await ask(frames, { refs: ["web"] })).to.deep.equal(["n1 n1 web.n1=50%", "n2 n2 web.n2=50%"]);
      expect(await ask(frames, { refs: ["task-n2"] })).to.deep.equal(["n2 n2 web.n2=50%"]);
      expect(await ask(frames, { refs: ["web"], nodes: ["n1"] })).to.deep.equal(["n1 n1 web.n1=50%"]);
      expect(await ask(frames, { nodes: ["n1"], all: true })).to.deep.equal(["n1 n1 web.n1=50%,old"]);
      const { state, broker } = setup(frames);
      const unknown = streamStats(state, broker, StatsRequest.fromPartial({ refs: ["none"] }), contextOf(""));
      const error = await unknown.next().catch((thrown) => thrown);
      expect(error).to.have.property("code", "not_found");
    });
  });

  describe("of flows", () => {
    const end = (kind: string, id = "") => ({ kind, id, name: "forged" });
    const flows = (...pairs: [from: ReturnType<typeof end>, to: ReturnType<typeof end>, refused?: number][]) =>
      ({
        $case: "flows",
        value: FlowsResponse.fromPartial({
          flows: pairs.map(([from, to, refused = 0]) => ({ from, to, networkId: "net", refused })),
        }),
      }) as const;
    const frames = {
      n1: [
        flows(),
        flows(
          [end("service", "web"), end("outside")],
          // A client without a name on the network is known by its task.
          [end("service", "task-n2"), end("service", "box"), 1],
          [end("node", "192.0.2.1"), end("service", "web")],
          [end("service", "gone"), end("service", "web")],
        ),
      ],
      n2: [{ $case: "error", value: { code: "unsupported", message: "no BPF" } } as unknown as AgentFrame["frame"]],
    };
    const ask = async (request: Partial<FlowsRequest>, sent: Parameters<typeof setup>[0] = frames) => {
      const { state, broker, clock, gather } = setup(sent);
      commit(state, (tx) => {
        tx.put("network", Network.fromPartial({ id: "net", spec: { annotations: { name: "back" } } }));
        const spec = { container: { labels: { "com.docker.compose.project": "tools" } } };
        tx.put("task", Task.fromPartial({ id: "box", name: "box", nodeId: "n1", spec }));
        const web = structuredClone(tx.get("service", "web")!);
        web.spec!.annotations!.labels[STACK_LABEL] = "shop";
        tx.put("service", web);
        tx.put("node", {
          ...tx.get("node", "n1")!,
          status: Node.fromPartial({ status: { addr: "192.0.2.1" } }).status,
        });
      });
      const { answers } = await gather(
        streamFlows(state, broker, clock, FlowsRequest.fromPartial(request), contextOf("")),
      );
      return answers.map(({ hostname, error, flows }) => {
        const names = flows.map(({ from, to, network }) => `${from!.kind} ${from!.name} > ${to!.name} on ${network}`);
        return [hostname, error, ...names].filter(Boolean).join(": ");
      });
    };

    it("have the names in the state, and say which nodes don't count", async () => {
      expect(await ask({})).to.have.members([
        "n1",
        "n1: service web > outside on back: service web > box on back: node n1 > web on back",
        "n2: no BPF",
      ]);
    });

    it("are dropped if no container of the node takes part", async () => {
      const forged = flows([end("service", "box"), end("outside")], [end("service", "box"), end("name", "web")]);
      const answers = await ask({}, { n1: [], n2: [forged, flows([end("service", "box"), end("service", "web")])] });
      expect(answers).to.deep.equal(["n2: container box > web on back"]);
    });

    it("are dropped if a node sends more of them than it can count", async () => {
      const full = flows(...Array(10_000).fill([end("service", "web"), end("outside")]));
      expect(await ask({}, { n1: [], n2: Array(20).fill(full) })).to.have.length(6);
    });

    it("are selected by the stack or Compose project of either end", async () => {
      expect(await ask({ stack: "shop" })).to.have.members(await ask({}));
      expect(await ask({ stack: "tools" })).to.include("n1: service web > box on back");
      expect(await ask({ stack: "tools", to: "outside" })).to.have.members(["n1", "n2: no BPF"]);
      const { state, broker, clock } = setup(frames);
      for (const stack of ["shpo", ""]) {
        const unknown = streamFlows(state, broker, clock, FlowsRequest.fromPartial({ stack }), contextOf(""));
        expect(await unknown.next().catch(String)).to.contain(`there is no stack "${stack}"`);
      }
    });

    it("are selected by their ends, and by failures", async () => {
      expect(await ask({ from: "web" })).to.include("n1: service web > outside on back: service web > box on back");
      expect(await ask({ to: "outside" })).to.include("n1: service web > outside on back");
      expect(await ask({ from: "n1", to: "web" })).to.include("n1: node n1 > web on back");
      expect(await ask({ failed: true })).to.include("n1: service web > box on back");
      expect(await ask({ to: "n2" })).to.have.members(["n1", "n2: no BPF"]);
      const { state, broker, clock } = setup(frames);
      const unknown = streamFlows(state, broker, clock, FlowsRequest.fromPartial({ to: "none" }), contextOf(""));
      const error = await unknown.next().catch((thrown) => thrown);
      expect(error).to.have.property("code", "not_found");
    });

    it("are selected by the name of a service in its stack, if only one has it", async () => {
      const { state, broker, clock, gather } = setup(frames);
      const deployAndAsk = (stack: string) => {
        const annotations = { name: `${stack}_db`, labels: { [STACK_LABEL]: stack } };
        commit(state, (tx) => tx.put("service", Service.fromPartial({ id: stack, spec: { annotations } })));
        return streamFlows(state, broker, clock, FlowsRequest.fromPartial({ to: "db" }), contextOf(""));
      };
      expect((await gather(deployAndAsk("shop"))).answers).to.not.be.empty;
      const error = await deployAndAsk("blog")
        .next()
        .catch((thrown) => thrown);
      expect(error).to.have.property("code", "not_found");
    });
  });

  it("of the doctor end although a node sends nothing, and report that node", async () => {
    const { state, broker, gather } = setup({ n1: [doctor(3)], n2: [] });
    const { answers, ended } = await gather(streamDoctor(state, broker, DoctorRequest.fromPartial({}), contextOf("")));
    expect(answers.map(({ hostname, checked }) => [hostname, checked])).to.deep.equal([
      ["n1", 3],
      ["n2", 0],
    ]);
    expect(answers[1]!.error).to.include("node n2 did not respond within 30 s");
    expect(ended).to.equal(true);
  });

  it("of the doctor contain one answer per node, of limited size", async () => {
    const huge = new Array(10_000).fill(Finding.fromPartial({ object: "x".repeat(100) }));
    const { state, broker, gather } = setup({ n1: [doctor(3)], n2: new Array(100).fill(doctor(1, huge)) });
    const { answers, ended } = await gather(streamDoctor(state, broker, DoctorRequest.fromPartial({}), contextOf("")));
    expect(answers.map(({ hostname }) => hostname).sort()).to.deep.equal(["n1", "n2"]);
    const { findings } = answers.find(({ hostname }) => hostname === "n2")!;
    expect(findings.length).to.be.lessThan(3_000);
    expect(findings.at(-1)!.object).to.equal(`${10_001 - findings.length} more`);
    expect(ended).to.equal(true);
  });
});
