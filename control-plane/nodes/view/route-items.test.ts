import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { completeNodes } from "#control-plane/allocator/node-addresses.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createWalk } from "#control-plane/orchestrator/testing/random-walk.ts";
import type { State, Tx } from "#control-plane/state/types.ts";
import type { Assignment } from "#proto/gen/dispatcher.ts";
import { Route } from "#proto/gen/route.ts";
import { ClusterSpec, HostCertificate, SharedFile } from "#proto/gen/types.ts";
import type { ViewKey } from "#proto/node-view/keys.ts";
import { createNodeViews } from "./node-views.ts";
import { applyChanges, nodeView } from "./testing/node-view.ts";

const route = (host: string, more: Partial<Route> = {}): Route =>
  Route.fromPartial({ host, scheme: "https", port: 80, ...more });
const setRoutes = (tx: Tx, id: string, ...routes: Route[]): void => setSpec(tx, id, makeSpec(id, 0, {}, { routes }));

const issue = (tx: Tx, id: string, chainPem = "CHAIN"): void => {
  const order = { keyPem: "NEXT", challenges: [{ token: "t", keyAuthorization: "t.a" }] };
  tx.put(
    "certificate",
    HostCertificate.fromPartial({ ...tx.get("certificate", id), id, issued: { keyPem: "KEY", chainPem }, order }),
  );
};

/** The view of n1, kept up to date like that of an agent. */
const follow = (state: State): Map<ViewKey, Assignment> => {
  const views = createNodeViews(state);
  const view = new Map<ViewKey, Assignment>();
  applyChanges(view, { ...views.subscribe("n1"), networks: views.readNetworks("n1") });
  state.watch((batch) => {
    const changes = views.update(batch).nodes.get("n1");
    if (changes !== undefined) applyChanges(view, { ...changes, networks: views.readNetworks("n1") });
  });
  return view;
};

const setup = () => {
  const cluster = createFakeCluster(1, 2);
  cluster.commit((tx) => {
    const network = makeNetwork("in");
    tx.put("network", { ...network, spec: { ...network.spec!, ingress: true } });
    tx.put("file", SharedFile.fromPartial({ id: "secret1", spec: { secret: true, data: Buffer.from("OWN") } }));
  });
  const view = follow(cluster.state);
  const certificates = () =>
    [...view.values()].flatMap(({ item }) => (item?.$case === "certificate" ? item.value : []));
  return { cluster, view, certificates };
};

describe("routes in node views", () => {
  it("bring a certificate to a node without tasks, as long as any route needs it", () => {
    const { cluster, view, certificates } = setup();
    cluster.commit((tx) => {
      for (const id of ["a", "b"]) setRoutes(tx, id, route("shop.test", { path: `/${id}` }));
    });
    for (const host of ["shop.test", "unused.test"]) cluster.commit((tx) => issue(tx, host));
    cluster.commit((tx) => setRoutes(tx, "a"));
    expect(certificates()).to.deep.equal([
      { id: "shop.test", pem: "KEY\nCHAIN", challenges: [{ token: "t", keyAuthorization: "t.a" }] },
    ]);
    cluster.commit((tx) => setRoutes(tx, "b", route("shop.test", { scheme: "http" })));
    expect(certificates()).to.deep.equal([]);
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "b")!, pendingDelete: true }));
    expect([...view.keys()].filter((key) => !key.startsWith("sender/"))).to.deep.equal(["encryption"]);
  });

  it("bring a secret only if a route names it as its certificate", () => {
    const { cluster, certificates } = setup();
    cluster.commit((tx) => setRoutes(tx, "a", route("secret1")));
    expect(certificates()).to.deep.equal([]);
    cluster.commit((tx) => setRoutes(tx, "a", route("shop.test", { certificateId: "secret1" })));
    expect(certificates().map(({ id }) => id)).to.deep.equal(["secret1"]);
  });

  it("read as many objects for one change among 1,000 routes as among 10", () => {
    const readsAmong = (count: number): number => {
      const { cluster } = setup();
      const set = (tx: Tx, n: number, port: number): void =>
        setRoutes(tx, `s${n}`, route(`s${n}.test`, { certificateId: "secret1", port }));
      cluster.commit((tx) => {
        for (let n = 0; n < count; n++) set(tx, n, 80);
      });
      let reads = 0;
      for (const method of ["get", "group"]) {
        const read = cluster.state[method].bind(cluster.state);
        cluster.state[method] = (...args: unknown[]): unknown => {
          const result = read(...args);
          reads += result?.length ?? 1;
          return result;
        };
      }
      cluster.commit((tx) => set(tx, 0, 81));
      return reads;
    };
    expect(readsAmong(1_000)).to.equal(readsAmong(10)).and.to.be.above(0);
  });

  it("are the same incrementally and from scratch in random histories", () => {
    const seen = new Set<string>();
    for (let seed = 1; seed <= repetitions(15); seed++) {
      const { cluster, act } = createWalk(seed);
      const { state } = cluster;
      // As with the real allocator, nodes have addresses only on an ingress network.
      const { commit } = cluster;
      cluster.commit = (write) =>
        commit((tx) => {
          const result = write(tx);
          if (tx.ingressNetwork() === undefined) completeNodes(tx);
          return result;
        });
      const random = seededRandom(seed);
      const pick = <T>(...list: T[]): T => list[random.int(list.length)]!;
      const host = (): string => pick("a.test", "b.test");
      const changeRoutes = (tx: Tx): void => {
        const service = tx.get("service", pick("web", "db", "agent"));
        if (service === undefined) return;
        const [scheme, secret] = [pick("https", "https", "http"), pick("", "file1")];
        // The API refuses a certificate for plain HTTP.
        const more = { path: `/${service.id}`, scheme, certificateId: scheme === "http" ? "" : secret };
        const spec = {
          ...service.spec!,
          routes: pick([], [route(host(), more)]),
          loadBalancing: pick(undefined, "client-ip"),
        };
        tx.put("service", { ...service, spec });
      };
      const changeProxy = (tx: Tx): void => {
        const node = tx.get("node", pick("n1", "n2"));
        const address = (net: number) => ({ networkId: "net1", ipv4: "", ipv6: `fd0${net}::${state.index}` });
        if (node !== undefined) tx.put("node", { ...node, ingress: address(1), proxy: pick(undefined, address(2)) });
      };
      const changeFloating = (tx: Tx): void => {
        const floating = { addresses: pick([], ["192.0.2.50"], ["192.0.2.51"]) };
        tx.put("cluster", { ...tx.cluster()!, spec: ClusterSpec.fromPartial({ ...tx.cluster()!.spec, floating }) });
      };
      const changeCertificate = (tx: Tx): void =>
        pick(true, false) ? issue(tx, host(), `${state.index}`) : tx.delete("certificate", host());
      const view = follow(state);
      state.watch(() => {
        expect(Object.fromEntries(view), `seed ${seed}`).to.deep.equal(Object.fromEntries(nodeView(state, "n1")));
        for (const key of view.keys()) seen.add(key);
      });
      const walk = (steps: number): void => {
        for (let i = 0; i < steps; i++) {
          act();
          cluster.commit(pick(changeRoutes, changeRoutes, changeProxy, changeFloating, changeCertificate));
        }
      };
      walk(150);
      const [chunks, before] = [[...state.snapshot()], [...view.keys()]];
      walk(20);
      state.restore(state.index + 1, chunks);
      expect([...view.keys()]).to.have.members(before);
    }
    const ofIngress = [
      "routes/net1/web",
      "certificate/net1/a.test",
      "certificate/net1/file1",
      "endpoint/net1/proxy-n2",
    ];
    expect([...seen]).to.include.members(["floating", ...ofIngress]);
  });
});
