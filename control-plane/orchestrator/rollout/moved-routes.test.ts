import { expect } from "chai";
import { routesItem } from "#control-plane/nodes/view/route-items.ts";
import { createNetwork } from "#control-plane/operations/networks/networks.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { NetworkAttachment, NetworkSpec } from "#proto/gen/types.ts";
import { updateState } from "#proto/model/service.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";

describe("an update that changes only the ports of routes", () => {
  let c: ReturnType<typeof operatedCluster>;
  const to = (...ports) => ({ routes: ports.map((port) => ({ host: `p${port}.test`, port, scheme: "http" })) });
  const ids = () => c.running("web").map(({ id }) => id);
  const listenOn = (...ports) => {
    const [task] = c.running("web");
    const attachments = [NetworkAttachment.fromPartial({ networkId: c.state.ingressNetwork().id })];
    c.run((tx) => tx.put("task", { ...task, attachments, status: { ...task.status, listening: { ports } } }));
  };
  beforeEach(() => {
    c = operatedCluster(1);
    const spec = NetworkSpec.fromPartial({ annotations: { name: "ingress" }, driver: "overlay", ingress: true });
    c.run((tx) => createNetwork(tx, c.ctx, { spec }));
    c.create("web", to(80));
    c.settle();
    listenOn("80/tcp");
  });

  it("is tried with a new task if the old one is known to listen on none, and is rolled back if that fails", () => {
    const before = ids();
    c.cluster.fate = ({ id }) => (before.includes(id) ? "run" : "hang");
    c.update("web", to(8080));
    c.settle();
    const deaf = c.live("web").find(({ id }) => !before.includes(id));
    const error = errorFields(taskError("not_listening", { ports: "8080/tcp" }));
    c.run((tx) => tx.put("task", { ...deaf, status: { ...deaf.status, ...error } }));
    c.settle();
    const web = c.service("web");
    expect([updateState(web), web.spec.routes[0].port, ids()]).to.eql(["rollback_completed", 80, before]);
  });

  it("leads the requests of the old task to its former port, if the route is otherwise the same", () => {
    const [taskId] = ids();
    c.cluster.fate = ({ id }) => (id === taskId ? "run" : "hang");
    const detoursAfter = (changes) => {
      c.update("web", { routes: [{ ...to(80).routes[0], ...changes }] });
      c.settle();
      return routesItem(c.state, c.state.ingressNetwork().id, c.service("web").id).item.value.detours?.items;
    };
    expect(detoursAfter({ port: 8081 })).to.eql([{ taskId, port: 8081, listensOn: 80 }]);
    expect(detoursAfter({ port: 8080 })).to.eql([{ taskId, port: 8080, listensOn: 80 }]);
    expect(detoursAfter({ port: 8080, host: "other.test" })).to.equal(undefined);
  });

  it("keeps the task if it listens on one of them", () => {
    const before = ids();
    c.update("web", to(80, 8080));
    c.settle();
    expect([ids(), c.service("web").specVersion]).to.eql([before, 1]);
  });
});
