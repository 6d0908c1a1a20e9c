import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, report, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, create, ctx, network } from "#control-plane/operations/testing/network-fixture.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { affectsNodes } from "#control-plane/scheduler/candidates.ts";
import type { State } from "#control-plane/state/types.ts";
import {
  PortMode,
  PortProtocol,
  Resources,
  RestartCondition,
  type Task,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";

const { TASK_ASSIGNED, TASK_COMPLETE, TASK_FAILED, TASK_READY, TASK_RUNNING, TASK_SHUTDOWN } = TaskState;

const begin = (state: State): Task =>
  commit(state, (tx) => ops.startContainer(tx, ctx, { ref: "box", awaitAttach: false }));
const addresses = (task: Task): string[] => task.attachments.map((a) => a.ipv4);
const port = (published: number) => ({
  ...{ name: "", protocol: PortProtocol.TCP, target: 80, published, mode: PortMode.HOST, hostIp: "" },
});

describe("runs of standalone containers", () => {
  it("begin with the first start: a created container has neither addresses nor ports", () => {
    const state = cluster();
    start(state, running("other", [], { ports: [port(8080)] }));
    const created = start(state, running("box", [], { ports: [port(8080)], noStart: true }));
    expect(created).to.deep.include({ run: 0, attachments: [], ports: [], desiredState: TASK_READY, nodeId: "node1" });
    expect(refused(() => begin(state)).reason).to.equal("task other uses 8080/tcp on node alpha");
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "other", force: true }));
    report(state, ops.resolveTask(state, "other"), TASK_SHUTDOWN);
    const { run, status, ports, attachments, desiredState } = begin(state);
    expect([run, status!.run, status!.state, desiredState]).to.deep.equal([1, 1, TASK_ASSIGNED, TASK_RUNNING]);
    expect([ports[0]!.published, attachments.length]).to.deep.equal([8080, 1]);
  });

  it("get the first free ports of their range, which must not have a port of the cluster", () => {
    const state = cluster();
    const inRange = (first: number, last: number) => ({ ...port(0), range: { first, last } });
    start(state, running("other", [], { ports: [port(9100)] }));
    const box = start(state, running("box", [], { ports: [inRange(9100, 9102), inRange(9101, 9102)] }));
    expect(box.ports.map(({ published }) => published)).to.deep.equal([9101, 9102]);
    const refusal = (range: ReturnType<typeof inRange>) =>
      refused(() => start(state, running("new", [], { ports: [range] })));
    expect(refusal(inRange(2000, 3000))).to.include({ code: "conflict", field: "ports[0].range" });
    expect(refusal(inRange(9, 8))).to.include({ code: "invalid", field: "ports[0].range" });
  });

  it("can't grow beyond the limit for workers by updates", () => {
    const state = cluster();
    const box = start(state, running("box"));
    commit(state, (tx) => tx.put("task", { ...box, byWorker: true }));
    const request = { ref: box.id, name: "", restart: undefined, dockerSettings: "x".repeat(65_500) };
    expect(refused(() => commit(state, (tx) => ops.updateContainer(tx, ctx, request))).reason).to.contain(
      "workers can write",
    );
  });

  it("follow each other with the same addresses, unless something else has them now", () => {
    const state = cluster();
    const first = start(state, running("box"));
    report(state, first, TASK_COMPLETE);
    const second = begin(state);
    expect([second.run, addresses(second)]).to.deep.equal([2, addresses(first)]);
    expect(begin(state)).to.include({ run: 2 });
    report(state, first, TASK_FAILED);
    const [{ networkId, ipv4 }] = second.attachments as [Task["attachments"][0]];
    commit(state, (tx) => tx.delete("lease", `${networkId}/${ipv4.split("/")[0]}`));
    commit(state, (tx) => tx.put("task", { ...second, id: "thief", meta: undefined, name: "thief" }));
    const third = begin(state);
    expect(third.run).to.equal(3);
    expect(addresses(third)).not.to.deep.equal(addresses(first));
  });

  it("have different addresses when several begin at the same time", () => {
    const state = cluster();
    const shared = { ...ctx, lastAddresses: new Map<string, string>() };
    const together = ["a", "b", "c"].map((name) => ops.runContainer(state.begin(), shared, running(name)));
    expect(new Set(together.flatMap(addresses)).size).to.equal(3);
    const first = start(state, running("first"));
    report(state, first, TASK_COMPLETE);
    const later = { ...shared, now: ctx.now + 60_000 };
    const apply = (name: string, tx = state.begin()) => {
      ops.runContainer(tx, later, running(name));
      return () => state.apply(state.index + 1, { id: name, time: later.now, changes: tx.changes() }).ok;
    };
    // The quarantine of the first one's address is over.
    expect([apply("d"), apply("e")].map((commitNow) => commitNow())).to.deep.equal([true, true]);
  });

  it("can have a fixed address again at once", () => {
    const state = cluster();
    const [bridge] = start(state, running("any")).attachments;
    const fixed = bridge!.ipv4.split("/")[0]!.replace(/\d+$/, "77");
    const task = start(state, running("box", [{ target: "bridge", ipv4: [fixed] }]));
    report(state, task, TASK_COMPLETE);
    expect(addresses(begin(state))[0]).to.match(new RegExp(`^${fixed}/`));
  });

  it("are restarted without waiting for the end of the last one, whose statuses are ignored then", () => {
    const state = cluster();
    const task = start(state, running("box"));
    const next = commit(state, (tx) => ops.restartContainer(tx, ctx, { ref: "box", signal: "SIGINT", graceMs: 5 }));
    expect([next.run, next.stop, addresses(next)]).to.deep.equal([
      2,
      { signal: "SIGINT", graceMs: 5 },
      addresses(task),
    ]);
    const tell = (status: object) =>
      commit(state, (tx) =>
        ops.applyTaskStatuses(tx, ctx, "node1", [
          { taskId: task.id, status: TaskStatus.fromPartial(status), addresses: [] },
        ]),
      );
    const known = () => state.get("task", task.id)!.status!;
    tell({ run: 1, state: TASK_SHUTDOWN });
    expect(known()).to.include({ run: 2, state: TASK_ASSIGNED });
    tell({ run: 2, state: TASK_RUNNING });
    tell({ run: 2, state: TASK_READY });
    expect(known()).to.include({ run: 2, state: TASK_RUNNING });
    tell({ run: 2, restarts: 1, state: TASK_READY });
    expect(known()).to.include({ restarts: 1, state: TASK_READY });
  });

  it("can't begin while the container is being removed, or with an unknown signal", () => {
    const state = cluster();
    start(state, running("box"));
    const restart = () => ops.restartContainer(state.begin(), ctx, { ref: "box", signal: "SIGNOT" });
    expect(refused(restart)).to.include({ code: "invalid", field: "signal" });
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "box", force: true }));
    expect(refused(() => begin(state)).reason).to.equal("box is being removed");
  });

  it("are on the networks to which the container was connected before", () => {
    const state = cluster();
    create(state, network("open", { attachable: true }));
    start(state, running("box", [], { noStart: true }));
    const connect = (name: string) =>
      commit(state, (tx) => ops.connectNetwork(tx, ctx, { network: name, task: "box", config: undefined }));
    const names = (task: Task) =>
      task.attachments.map((a) => state.get("network", a.networkId)!.spec!.annotations!.name);
    expect(connect("open").attachments).to.deep.equal([]);
    expect(connect("open").spec!.networks).to.have.length(2);
    expect(refused(() => connect("host")).code).to.equal("invalid");
    expect(names(begin(state))).to.deep.equal(["bridge", "open"]);
    report(state, ops.resolveTask(state, "box"), TASK_COMPLETE);
    commit(state, (tx) => ops.disconnectNetwork(tx, ctx, { network: "bridge", task: "box", force: false }));
    expect(names(begin(state))).to.deep.equal(["open"]);
  });

  it("created containers are removed at once", () => {
    const state = cluster();
    start(state, running("box", [], { noStart: true }));
    commit(state, (tx) => orchestrate(tx, ctx, { services: [""], nodes: [] }));
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "box", force: false }));
    expect(state.count("task")).to.equal(0);
  });

  it("change name, limits and restart policy by updates", () => {
    const state = cluster();
    const { id } = start(state, running("box"));
    start(state, running("other"));
    const update = (input: object) =>
      commit(state, (tx) => ops.updateContainer(tx, ctx, { ref: id, name: "", restart: undefined, ...input }));
    expect(refused(() => update({ name: "other" })).code).to.equal("name_conflict");
    expect(refused(() => update({ name: "a b" })).code).to.equal("invalid");
    update({ name: "Box" });
    const restart = { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 3, delayMs: 5, windowMs: 5 };
    const { name, spec } = update({ memoryBytes: 64 << 20, cpuShares: 512, cpusetCpus: "0", restart });
    expect([name, spec!.limits!.memoryBytes]).to.deep.equal(["Box", 64 << 20]);
    expect(spec!.container).to.include({ cpuShares: 512, cpusetCpus: "0", cpusetMems: "" });
    expect(spec!.restart).to.deep.equal({ ...restart, delayMs: 0, windowMs: 0 });
  });

  it("keep their links on the default network when a container is renamed, until a link is removed", () => {
    const state = cluster();
    create(state, network("lab", { driver: "bridge" }));
    report(state, start(state, running("db")), TaskState.TASK_RUNNING);
    const { id } = start(
      state,
      running(
        "web",
        ["bridge", "lab"].map((target) => ({ target, links: { sql: "db" } })),
      ),
    );
    const linksAfter = (ref: string, input: object) => {
      commit(state, (tx) => ops.updateContainer(tx, ctx, { ref, name: "", restart: undefined, ...input }));
      return state.get("task", id)!.spec!.networks.map(({ links }) => links);
    };
    expect(linksAfter("db", { name: "old" })).to.deep.equal([{ sql: "old" }, { sql: "db" }]);
    expect(linksAfter("web", { removeLink: "sql" })).to.deep.equal([{}, { sql: "db" }]);
  });

  it("can't have links that add lines or names to /etc/hosts", () => {
    for (const alias of ["sql\n192.0.2.1", "sql bank.example"]) {
      const request = running("web", [{ target: "bridge", links: { [alias]: "db" } }]);
      expect(refused(() => start(cluster(), request)).field).to.equal("task.networks[0].links");
    }
  });

  it("can reserve more memory while their node has it", () => {
    const state = cluster();
    const node = state.get("node", "node1")!;
    const resources = Resources.fromPartial({ memoryBytes: 1 << 30 });
    commit(state, (tx) => tx.put("node", { ...node, description: { ...node.description!, resources } }));
    const reserve = (ref: string, memoryReservationBytes: number) =>
      commit(state, (tx) =>
        ops.updateContainer(tx, ctx, { ref, name: "", restart: undefined, memoryReservationBytes }),
      );
    const before = start(state, running("box"));
    start(state, running("other"));
    const after = reserve("box", 768 << 20);
    expect([after.spec!.reservations!.memoryBytes, affectsNodes(before, after)]).to.deep.equal([768 << 20, true]);
    expect(refused(() => reserve("other", 512 << 20)).reason).to.match(/^node alpha has only 256/);
  });
});
