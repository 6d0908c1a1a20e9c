import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { applyAssignments, emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { proxyChanges } from "#node-agent/ingress/proxy/changes.ts";
import { NodeProxy, type ProxyDriver } from "#node-agent/ingress/proxy/node-proxy.ts";
import { RequestLog } from "#node-agent/ingress/proxy/requests/request-log.ts";
import { withProxyPorts } from "#node-agent/network/desired/proxy-attachment.ts";
import { createUsableBackends } from "#node-agent/network/reconciler/usable-backends.ts";
import { isSameBesidesServices } from "#node-agent/network/reconciler/view-changes.ts";
import { Assignments } from "#proto/gen/dispatcher.ts";
import { RequestLogsRequest } from "#proto/gen/traffic.ts";
import { proxyIdOf } from "#proto/model/route.ts";
import { routesKey } from "#proto/node-view/keys.ts";

const item = ($case: string, value: object): object => ({ item: { $case, value } });
const routed = (serviceId: string): object => item("routes", { serviceId, routes: [{ host: `${serviceId}.test` }] });
const backend = (serviceId: string, ipv4: string): object => item("endpoint", { serviceId, taskId: ipv4, ipv4 });
const changed = (view: View, put: object[], remove: string[] = []): View =>
  applyAssignments(view, Assignments.fromPartial({ networks: [{ networkId: "in", put, remove }] }));

const VIEW = changed(emptyView, [
  item("network", { id: "in", spec: { ingress: true } }),
  ...[1, 2].map((n) => item("endpoint", { taskId: proxyIdOf(`n${n}`), vtep: `192.0.2.${n}`, ipv4: `10.0.1.${n}` })),
  item("certificate", { id: "a.test" }),
  routed("a"),
  routed("b"),
  backend("a", "10.0.0.1"),
]);
const SAVED: View = { ...VIEW, certificates: new Map(), isSaved: true };

describe("the changes for a proxy", () => {
  const servicesIn = (view: View) => Object.fromEntries(proxyChanges(VIEW, view, "in")?.services ?? []);

  it("have only the services whose routes or backends differ", () => {
    expect(servicesIn(changed(VIEW, [backend("b", "10.0.0.2")]))).to.have.all.keys("b");
    expect(servicesIn(changed(VIEW, [routed("c")]))).to.have.all.keys("c");
    expect(servicesIn(changed(VIEW, [], [routesKey("a")]))).to.deep.equal({ a: undefined });
    expect(proxyChanges(VIEW, changed(VIEW, [backend("other", "10.0.0.2")]), "in")).to.equal(undefined);
  });

  it("concern the kernel only for the first and the last route", () => {
    expect(isSameBesidesServices(VIEW, changed(VIEW, [routed("c")]), [])).to.equal(true);
    expect(isSameBesidesServices(VIEW, changed(VIEW, [], ["a", "b"].map(routesKey)), [])).to.equal(false);
  });

  it("admit the node's own containers wherever its address is listed", () => {
    const aliases = [
      { address: "192.0.2.1", alias: "249.116.32.0" },
      { address: "fd00::1", alias: "fd74::2000" },
    ];
    const lists = [["192.0.2.0/24"], ["192.0.2.2/32", "fd00::/64"], ["198.51.100.0/24"], []];
    const view = changed(VIEW, [item("routes", { serviceId: "a", routes: lists.map((allowFrom) => ({ allowFrom })) })]);
    const { routes } = proxyChanges(VIEW, view, "in", aliases)!.services!.get("a")!;
    expect(routes.map(({ allowFrom }, i) => allowFrom.slice(lists[i]!.length))).to.deep.equal([
      ["249.116.32.0/32"],
      ["fd74::2000/128"],
      [],
      [],
    ]);
  });

  it("leave certificates alone until managers have sent them", () => {
    expect(proxyChanges(undefined, SAVED, "in")).to.have.all.keys("services");
    expect(proxyChanges(SAVED, VIEW, "in")!.certificates).to.have.all.keys("a.test");
    expect(proxyChanges(SAVED, { ...VIEW, certificates: new Map() }, "in")!.certificates!.size).to.equal(0);
  });

  it("lack backends that the node knows to be dead", () => {
    const usable = createUsableBackends({
      isServing: () => true,
      silent: () => [{ networkId: "in", address: "10.0.0.1" }],
    });
    const { a } = servicesIn(usable.filter(changed(VIEW, [backend("a", "10.0.0.2")])));
    expect(a!.backends.map(({ address }) => address)).to.deep.equal(["10.0.0.2"]);
  });
});

describe("the proxy of a node", () => {
  const clock = createManualClock();
  let dir: string;
  let calls: string[];
  let updates: PromiseWithResolvers<void>[];
  let leaving: boolean[];
  let unsampled: string[];
  let requests: RequestLog;
  let startError: Error | undefined;
  let proxy: NodeProxy;
  const driver: ProxyDriver = {
    async openProxy(_, all) {
      if (startError) throw startError;
      unsampled = [...all.settings.unsampled];
      calls.push("open");
      const update = ({ settings }): Promise<void> => {
        if (settings) leaving.push(settings.isLeaving);
        if (settings) unsampled = [...settings.unsampled];
        updates.push(Promise.withResolvers<void>());
        return updates.at(-1)!.promise;
      };
      return {
        update,
        pid: () => 7,
        routeErrors: () => ({}),
        counters: async () => [],
        failingRequests: async () => [],
        ended: new Promise(() => {}),
        close() {},
      };
    },
    stopProxy: async () => void calls.push("stop"),
  };
  const create = (): NodeProxy =>
    new NodeProxy({
      folder: join(dir, "proxy"),
      clock,
      logger: silentLogger,
      loadDriver: async () => driver,
      attach: async () => "",
      aliases: () => [],
      requests,
      onProcess() {},
      onStatus() {},
    });
  const show = (view: View, name: string): Promise<void> => {
    proxy.update(view, "n1");
    proxy.whenApplied(() => calls.push(name));
    return clock.pass(0);
  };
  const targets = (): string[] =>
    withProxyPorts([], VIEW, "n1", proxy.process()).map(
      ({ port, backends }) => `${backends.map(({ ipv4 }) => ipv4)}:${port}`,
    );

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-proxy-"));
    [calls, updates, leaving, startError] = [[], [], [], undefined];
    requests = new RequestLog({ hostname: "n1", clock, logger: silentLogger });
    proxy = create();
  });
  afterEach(async () => {
    for (const { resolve } of updates) resolve();
    await proxy.stop();
    rmSync(dir, { recursive: true });
  });

  it("does nothing without routes", async () => {
    await show(emptyView, "empty");
    expect(calls).to.deep.equal(["empty"]);
    expect(proxy.status()).to.equal(undefined);
  });

  it("says that it has no address only if the leader assigns none, and only until it has one", async () => {
    proxy.update(VIEW, "n3");
    expect(proxy.status()).to.equal(undefined);
    await clock.pass(5_000);
    proxy.update(changed(VIEW, [routed("c")]), "n3");
    expect(proxy.status()?.error).to.contain("no address");
    proxy.update(VIEW, "n1");
    expect(proxy.status()).to.equal(undefined);
  });

  it("tells the process when the node is drained, and when it shuts down", async () => {
    const own = VIEW.endpoints.values().find(({ taskId }) => taskId === proxyIdOf("n1"));
    await show(VIEW, "first");
    for (const view of [changed(VIEW, [item("endpoint", { ...own, drained: true })]), VIEW]) {
      await show(view, "next");
      updates.at(-1)!.resolve();
    }
    await clock.pass(0);
    proxy.beginShutdown();
    await clock.pass(0);
    expect(leaving).to.deep.equal([true, false, true]);
  });

  it("tells the process which services have readers, also after its restart", async () => {
    const end = new AbortController();
    await show(VIEW, "first");
    void requests.serve(RequestLogsRequest.fromPartial({ follow: true, host: "b.test" }), [], end.signal);
    await clock.pass(0);
    expect(unsampled.splice(0)).to.deep.equal(["b"]);
    updates[0]!.reject(new Error("no answer"));
    await clock.pass(1_000);
    expect(unsampled).to.deep.equal(["b"]);
    end.abort();
    await clock.pass(0);
    expect(unsampled).to.deep.equal([]);
  });

  it("acknowledges a view only when the process has it, also after a failed update", async () => {
    await show(VIEW, "first");
    await show(changed(VIEW, [routed("c")]), "second");
    await show(changed(VIEW, [routed("d")]), "third");
    expect(calls.splice(0)).to.deep.equal(["open", "first"]);
    updates[0]!.resolve();
    await clock.pass(0);
    updates[1]!.reject(new Error("no answer"));
    await clock.pass(0);
    expect(calls.splice(0)).to.deep.equal(["second"]);
    await clock.pass(1_000);
    expect(calls).to.deep.equal(["open", "third"]);
  });

  it("says why it can't start, holds up no view, and leaves its ports to the others until it can", async () => {
    startError = new Error("not installed");
    await show(VIEW, "first");
    await show(changed(VIEW, [routed("c")]), "second");
    expect(calls).to.deep.equal(["first", "second"]);
    expect(proxy.status()!.error).to.contain("not installed");
    expect(targets()).to.deep.equal(["10.0.1.2:80", "10.0.1.2:443"]);
    startError = undefined;
    await clock.pass(1_000);
    expect(proxy.status()!.error).to.equal("");
    expect(targets()).to.deep.equal(["10.0.1.1:80", "10.0.1.1:443"]);
  });

  it("takes HTTPS only with keys, and keeps it under the next agent", async () => {
    await show(SAVED, "saved");
    expect(targets()).to.deep.equal(["10.0.1.1:80", "10.0.1.2:443"]);
    await show(VIEW, "confirmed");
    updates[0]!.resolve();
    await clock.pass(0);
    await proxy.stop();
    proxy = create();
    expect(targets()).to.deep.equal(["10.0.1.1:80", "10.0.1.1:443"]);
  });

  it("ends before it starts again, if the last route comes back at once", async () => {
    await show(VIEW, "first");
    proxy.update(emptyView, "n1");
    await show(VIEW, "again");
    expect(calls).to.deep.equal(["open", "first", "stop", "open", "again"]);
  });

  it("ends that of the previous agent if the routes are gone", async () => {
    await show(VIEW, "first");
    await proxy.stop();
    proxy = create();
    await show(emptyView, "empty");
    expect(calls).to.include("stop");
    expect(existsSync(join(dir, "proxy"))).to.equal(false);
  });
});
