import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { NetworkSpec, NodeRole, Service, SharedFileSpec, Task } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const callFrom = (nodeId: string) => ({ peer: { nodeId, role: "manager" } }) as Partial<RpcContext> as RpcContext;

describe("the control service", () => {
  const setup = () => {
    const [clock, random] = [createManualClock(), seededRandom(1)];
    const replicated = createReplicatedState(createState(), clock, random);
    const log = createMemoryLog(replicated.machine);
    replicated.attach(log);
    const dispatcher = { broker: undefined as never, caughtUp: async () => true };
    return { replicated, log, control: createControlService({ replicated, log, dispatcher, clock, random }) };
  };

  it("names the user in the events of a change", async () => {
    const { replicated, control } = setup();
    const create = (name: string, context: Partial<RpcContext>) =>
      control.createFile(
        { spec: SharedFileSpec.fromPartial({ annotations: { name }, data: Buffer.from("x") }) },
        context as RpcContext,
      );
    await create("a", { user: "eva@laptop" });
    await create("b", {});
    expect(replicated.events.after(0).map(({ event: { name, user } }) => [name, user])).to.deep.equal([
      ["a", "eva@laptop"],
      ["b", ""],
    ]);
  });

  it("finds a container by its name on the caller's own node first", async () => {
    const { replicated, control } = setup();
    await replicated.write((tx) => {
      for (const nodeId of ["m1", "m2", "m3"]) {
        if (nodeId !== "m3") tx.put("task", Task.fromPartial({ id: `web-${nodeId}`, name: "web", nodeId }));
        tx.put("task", Task.fromPartial({ id: `db-${nodeId}`, name: nodeId === "m1" ? "db" : "other", nodeId }));
      }
    });
    const find = async (ref: string, nodeId: string) => {
      return (await control.getTask({ ref }, callFrom(nodeId))).task!.id;
    };
    expect(await find("web", "m1")).to.equal("web-m1");
    expect(await find("web", "m2")).to.equal("web-m2");
    expect(await find("db", "m2")).to.equal("db-m1");
    expect(await find("web", "m3").catch((error) => error.message)).to.match(/2 nodes have a container web/);
    const connect = (nodeId: string) =>
      control
        .connectNetwork({ network: "n", task: "web", config: undefined }, callFrom(nodeId))
        .catch((error) => error.message);
    expect(await connect("m1")).to.match(/web is not running/);
    expect(await connect("m3")).to.match(/2 nodes have a container web/);
  });

  it("finds the task of a service before containers with its name", async () => {
    const { replicated, control } = setup();
    await replicated.write((tx) => {
      tx.put("service", Service.fromPartial({ id: "s1", spec: { annotations: { name: "web" } } }));
      tx.put("task", Task.fromPartial({ id: "t1", serviceId: "s1", slot: 1, name: "web.1", nodeId: "m2" }));
      for (const nodeId of ["m1", "m2"]) tx.put("task", Task.fromPartial({ id: `c-${nodeId}`, name: "web.1", nodeId }));
    });
    expect((await control.getTask({ ref: "web.1" }, callFrom("m1"))).task!.id).to.equal("t1");
  });

  it("gives different subnets to networks that are created or extended at the same time", async () => {
    const { log, control } = setup();
    const context = {} as RpcContext;
    const create = async (name: string) => {
      const spec = NetworkSpec.fromPartial({ annotations: { name }, driver: "bridge", ipv4: true });
      return (await control.createNetwork({ spec }, context)).network!;
    };
    let second!: ReturnType<typeof create>;
    log.beforeCommit(() => {
      second = create("back");
    });
    const networks = [await create("front"), await second];
    expect(networks.map(({ subnets }) => subnets[0]!.subnet)).to.deep.equal(["10.1.0.0/24", "10.1.1.0/24"]);

    const extend = ({ id, meta, spec }: (typeof networks)[number]) => {
      const extended = NetworkSpec.fromPartial({ ...spec, ipam: [{ subnet: "10.9.0.0/24" }] });
      return control.updateNetwork({ id, version: meta!.version, spec: extended }, context);
    };
    let refusal!: Promise<unknown>;
    log.beforeCommit(() => {
      refusal = extend(networks[1]!).catch((error) => error.message);
    });
    await extend(networks[0]!);
    expect(await refusal).to.match(/overlaps 10.9.0.0\/24 of network front/);
  });

  it("keeps one manager when the last two are demoted at the same time", async () => {
    const { replicated, log, control } = setup();
    await replicated.write((tx, ctx) => {
      for (const id of ["m1", "m2"])
        registerNode(tx, ctx, { id, hostname: id, role: NodeRole.MANAGER, addr: `192.0.2.${id.slice(1)}` });
    });
    const demote = (id: string): Promise<unknown> => {
      const { spec, meta } = replicated.state.get("node", id)!;
      const request = { id, version: meta!.version, spec: { ...spec!, role: NodeRole.WORKER } };
      return control.updateNode(request, {} as RpcContext);
    };
    let second: Promise<unknown> | undefined;
    log.beforeCommit(() => {
      second = demote("m2");
      second.catch(() => {});
    });
    await demote("m1");
    expect(await second!.catch((error) => error.message)).to.match(/last manager/);
  });
});
