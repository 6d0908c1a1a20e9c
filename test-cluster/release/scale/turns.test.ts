// While a manager computes, it answers neither the other managers nor its agents. So whatever the size of a change, the
// leader must work on it in short turns of its event loop.
import { expect } from "chai";
import {
  createNetwork,
  createService,
  deployStack,
  removeService,
  removeStack,
  updateService,
} from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { NetworkSpec, PortMode, type Service, ServiceSpec, TaskState } from "#proto/gen/types.ts";
import { type Cost, createLeader, IMAGE, type Leader } from "./leader.ts";

const NODES = 100;
const REPLICAS = 5_000;
const SERVICES = 2_000;
/**
 * CPU time. It is 40 to 70 ms on an idle machine, and was up to 300 ms after thousands of other tests on a busy one. Without
 * limits it would be more than a second.
 */
const LONGEST_TURN_MS = 600;

describe("the leader's event loop", () => {
  let leader: Leader;
  const service = (): Service => [...leader.state.all("service")][0]!;
  const specOf = (replicas: number): ServiceSpec =>
    ServiceSpec.fromPartial({
      annotations: { name: "web" },
      replicas,
      task: { container: { image: IMAGE }, networks: [{ target: "wide" }] },
    });
  const expectShort = ({ longestTurnMs }: Cost): void => {
    expect(longestTurnMs).to.be.below(LONGEST_TURN_MS);
  };

  before(async () => {
    leader = await createLeader(NODES);
    const ipam = [{ subnet: "10.64.0.0/16" }];
    const spec = NetworkSpec.fromPartial({ annotations: { name: "wide" }, driver: "overlay", ipv4: true, ipam });
    await leader.measure((write) => write((tx, ctx) => createNetwork(tx, ctx, { spec })));
  });

  it("stays responsive while a stack of many services is deployed, updated and removed", async () => {
    const deploy = (version: string): Promise<Cost> => {
      const services = Array.from({ length: SERVICES }, (_, i) => {
        const { task, ...spec } = { ...specOf(0), annotations: { name: `s_${i}`, labels: {} } };
        return { ...spec, task: { ...task!, container: { ...task!.container!, env: { VERSION: version } } } };
      });
      const request = { name: "s", networks: [], services, prune: false };
      return leader.measure(() => leader.writeInSteps((tx, ctx) => deployStack(tx, ctx, request)));
    };
    expectShort(await deploy("1"));
    expect(leader.state.count("service")).to.equal(SERVICES);
    expectShort(await deploy("2"));
    expectShort(await leader.measure(() => leader.writeInSteps((tx, ctx) => removeStack(tx, ctx, { name: "s" }))));
    expect(leader.state.count("service")).to.equal(0);
  });

  it("stays responsive while a large service is created", async () => {
    expectShort(
      await leader.measure((write) => write((tx, ctx) => createService(tx, ctx, { spec: specOf(REPLICAS) }))),
    );
    expect(leader.state.tasksOfService(service().id)).to.have.length(REPLICAS);
  });

  it("stays responsive while all tasks report that they run", async () => {
    expectShort(await leader.settle());
    const running = [...leader.state.all("task")].filter((task) => task.status!.state === TaskState.TASK_RUNNING);
    expect(running).to.have.length(REPLICAS);
  });

  it("stays responsive while all agents connect to a new leader", async () => {
    const cost = await leader.measure(leader.takeOver);
    expectShort(cost);
    expect(cost.sentBytes).to.be.above(NODES * REPLICAS * 10);
  });

  it("stays responsive while services with a thousand ports are created", async () => {
    const cases = [
      { mode: PortMode.HOST, first: 0 },
      { mode: PortMode.INGRESS, first: 0 },
      { mode: PortMode.INGRESS, first: 5_000 },
    ];
    for (const [n, { mode, first }] of cases.entries()) {
      const ports = Array.from({ length: 1_000 }, (_, i) => ({ mode, target: i + 1, published: first && first + i }));
      const name = `ports${n}`;
      const spec = ServiceSpec.fromPartial({ ...specOf(2), annotations: { name }, ports });
      expectShort(await leader.measure((write) => write((tx, ctx) => createService(tx, ctx, { spec }))));
      await leader.measure((write) => write((tx, ctx) => removeService(tx, ctx, { ref: name })));
      await leader.settle();
    }
  });

  it("stays responsive while many nodes go down at once", async () => {
    expectShort(await leader.measure(() => leader.lose(leader.nodeIds.slice(1, 31))));
    expectShort(await leader.settle());
  });

  it("stays responsive while a snapshot is written and read", async () => {
    const pieces: Uint8Array[] = [];
    const source = leader.state.snapshot()[Symbol.iterator]();
    for (let isDone = false; !isDone;)
      expectShort(
        await leader.measure(() => {
          const next = source.next();
          isDone = next.done === true;
          if (!next.done) pieces.push(next.value);
        }),
      );
    const restoring = createState().beginRestore(leader.state.index);
    for (const piece of pieces) expectShort(await leader.measure(() => restoring.add(piece)));
    expectShort(await leader.measure(() => restoring.finish()));
  });

  it("stays responsive while a large service is scaled down and removed", async () => {
    const { id, meta } = service();
    const request = { id, version: meta!.version, spec: specOf(REPLICAS / 2), rollback: false };
    expectShort(await leader.measure((write) => write((tx, ctx) => updateService(tx, ctx, request))));
    expectShort(await leader.settle());
    expectShort(await leader.measure((write) => write((tx, ctx) => removeService(tx, ctx, { ref: id }))));
    expectShort(await leader.settle());
    // The tasks on lost nodes remain until their nodes are back or removed.
    expect(leader.state.tasksOfNode(leader.nodeIds.at(-1)!)).to.have.length(0);
  });
});
