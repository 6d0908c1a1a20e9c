import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import type { Denial } from "#net/policy/types.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { Task } from "#proto/gen/types.ts";
import { DENIAL_EVENTS, EARLIER_DENIALS } from "#proto/model/denials.ts";
import { createDenials } from "./denials.ts";

const tasks = ["web", "api"].map(
  (id) => [id, Task.fromPartial({ id, serviceId: `s-${id}`, serviceName: id })] as const,
);
const view = { ...emptyView, tasks: new Map(tasks) };

const setUp = () => {
  const state = { now: 0, reported: [] as string[] };
  const counted: Denial[] = [];
  const denials = createDenials({
    clock: { monotonic: () => state.now, after: () => () => {} },
    logger: silentLogger,
    view: () => view,
    nodeAddress: () => "192.0.2.1",
    resolvedName: () => undefined,
    report: async ({ taskId }) => state.reported.push(taskId),
  });
  denials.follow({ onDenials() {}, takeDenials: () => counted.splice(0) });
  const deny = (more: Partial<Denial> = {}, container = "web"): void => {
    const packet = { direction: "out", client: "10.0.1.2", server: "203.0.113.1", protocol: "tcp", port: 80 };
    counted.push({ link: { container, network: "n" }, ...packet, count: 1, ...more } as Denial);
    denials.read();
  };
  return { state, denials, deny };
};

describe("the denials of a node", () => {
  it("are all counted, but reported only now and then", () => {
    const { state, denials, deny } = setUp();
    for (state.now of [0, 1_000, DENIAL_EVENTS.repeatMs]) deny();
    expect(state.reported).to.have.length(2);
    expect(denials.totals("denied").web).to.equal(3);
  });

  it("of a port scan are limited, and displace no others", () => {
    const { state, denials, deny } = setUp();
    for (let port = 1; port <= 500; port++) deny({ port });
    deny({}, "api");
    expect(state.reported).to.eql([...Array(DENIAL_EVENTS.ofTask.burst).fill("web"), "api"]);
    expect(denials.earlier()).to.have.length(EARLIER_DENIALS.flows + 1);
  });

  it("have a node as the client if that is a transit address", () => {
    const { denials, deny } = setUp();
    deny({ direction: "in", client: "249.116.32.0" });
    expect(denials.take().map(({ from }) => from?.kind)).to.eql(["node"]);
  });

  it("leave out what a running probe sends, and nothing else", () => {
    const { denials, deny } = setUp();
    const probe = { taskId: "web", protocol: "tcp", address: "203.0.113.1", port: 80, isDenied: false };
    denials.probes.running.add(probe);
    deny({ port: 81, hasProbePort: true });
    deny({}, "api");
    deny({ direction: "in", client: "203.0.113.9", hasProbePort: true });
    expect(probe.isDenied).to.equal(false);
    deny();
    expect(probe.isDenied).to.equal(true);
    expect(denials.totals("denied")).to.include({ web: 2, api: 1 });
  });
});
