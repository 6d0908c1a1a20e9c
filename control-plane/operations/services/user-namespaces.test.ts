import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx, service } from "#control-plane/operations/testing/network-fixture.ts";
import { createTask } from "#control-plane/orchestrator/apply.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import type { State } from "#control-plane/state/types.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";

describe("the decision for a user namespace", () => {
  let state: State;
  const setDefault = (usernsMode: string) => {
    const { meta, spec } = state.cluster()!;
    const input = { version: meta!.version, spec: { ...spec!, usernsMode, allowPrivileged: true }, freshKey: "" };
    commit(state, (tx) => ops.updateCluster(tx, ctx, input));
  };
  const reportCapabilities = (capabilities: Record<string, string>) => {
    const node = state.get("node", "node1")!;
    commit(state, (tx) => tx.put("node", { ...node, description: { ...node.description!, capabilities } }));
  };
  const run = (name: string, container: object = {}) =>
    start(state, running(name, [], { spec: { container: { image: "localhost/web:1", ...container } } }));
  const create = (spec: ServiceSpec) => commit(state, (tx) => ops.createService(tx, ctx, { spec }));
  const update = (name: string, networks: object[]) => {
    const { id, meta } = state.serviceByName(name)!;
    const input = { id, version: meta!.version, spec: service(name, networks, { replicas: 2 }), rollback: false };
    commit(state, (tx) => ops.updateService(tx, ctx, input));
  };
  const nextTask = (name: string) => commit(state, (tx) => createTask(tx, ctx, tx.serviceByName(name)!, 9));

  beforeEach(() => {
    state = cluster();
    reportCapabilities({ userns: "" });
  });

  it("follows the setting, then a joined container, then the default", () => {
    const tasks = [run("plain"), run("own", { usernsMode: "auto" }), run("follower", { pidMode: "container:own" })];
    setDefault("auto");
    tasks.push(run("new"), run("out", { usernsMode: "host" }), run("guest", { pidMode: "container:plain" }));
    expect(tasks.flatMap(({ name, userNamespace }) => (userNamespace ? name : []))).to.deep.equal([
      "own",
      "follower",
      "new",
    ]);
    expect(refused(() => run("mixed", { usernsMode: "auto", pidMode: "container:plain" })).reason).to.contain(
      "join plain",
    );
  });

  it("refuses unknown modes, and conflicts unless the container opts out", () => {
    expect(refused(() => setDefault("on")).field).to.equal("usernsMode");
    expect(refused(() => run("box", { usernsMode: "keep-id" })).remedy).to.equal("Use auto, host");
    setDefault("auto");
    const socket = { type: "bind", source: "/var/run/docker.sock", target: "/socket" };
    const conflicts = [
      { privileged: true },
      { pidMode: "host" },
      { ipcMode: "host" },
      { user: "1:65536" },
      { mounts: [socket] },
    ];
    for (const [i, conflict] of conflicts.entries()) {
      expect(refused(() => run("box", conflict)).remedy).to.contain("--userns host");
      expect(run(`box${i}`, { ...conflict, usernsMode: "host" }).nodeId).to.equal("node1");
    }
  });

  it("exempts only services that had a conflict before the default", () => {
    const host = [{ target: "host" }];
    create(service("old", host));
    create(service("web", []));
    setDefault("auto");
    update("old", host);
    expect(["old", "web"].map((name) => nextTask(name).userNamespace)).to.deep.equal([undefined, true]);
    for (const attempt of [() => create(service("new", host)), () => update("web", host)])
      expect(refused(attempt).reason).to.contain("can't use the network host");
  });

  it("replaces a task only for another mode than it has", () => {
    create(service("web", []));
    const task = { ...nextTask("web"), nodeId: "node1" };
    const stays = (usernsMode: string): boolean => {
      const web = structuredClone(state.serviceByName("web")!);
      web.spec!.task!.container!.usernsMode = usernsMode;
      return isCurrent({ tx: state, service: { ...web, specVersion: web.specVersion + 1 } }, task);
    };
    expect(["host", "auto"].map(stays)).to.deep.equal([true, false]);
  });

  it("keeps such tasks from nodes that can't, or are too old", () => {
    setDefault("auto");
    reportCapabilities({ userns: "no idmapped mounts" });
    expect(run("first").status!.error).to.contain("can't create user namespaces: no idmapped mounts");
    reportCapabilities({});
    expect(run("second").status!.error).to.contain("too old");
  });
});
