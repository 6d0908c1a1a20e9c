import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { cluster, commit, ctx, service } from "#control-plane/operations/testing/network-fixture.ts";
import { UpdateServiceRequest } from "#proto/gen/control.ts";

const web = (...hosts: string[]) =>
  service("web", [{ target: "back" }], { routes: hosts.map((host) => ({ host, port: 80, scheme: "https" })) });

describe("routes and the ingress network", () => {
  it("need new tasks only for the first route and after the last one", () => {
    const state = cluster();
    const { id } = commit(state, (tx) => ops.createService(tx, ctx, { spec: web() }));
    const replaces = (hosts: string[]): boolean => {
      const { meta, specVersion } = state.get("service", id)!;
      commit(state, (tx) =>
        ops.updateService(
          tx,
          ctx,
          UpdateServiceRequest.fromPartial({ id, version: meta!.version, spec: web(...hosts) }),
        ),
      );
      return state.get("service", id)!.specVersion !== specVersion;
    };
    expect([["a.test"], ["b.test", "c.test"], []].map(replaces)).to.deep.equal([true, false, true]);
  });

  it("are refused without it", () => {
    const state = cluster();
    commit(state, (tx) => ops.removeNetwork(tx, ctx, { ref: "ingress" }));
    expect(() => commit(state, (tx) => ops.createService(tx, ctx, { spec: web("a.test") }))).to.throw(
      "ingress network",
    );
  });

  it("can't be separated by removing the network, even without tasks", () => {
    const state = cluster();
    commit(state, (tx) => ops.createService(tx, ctx, { spec: web("a.test") }));
    expect(() => commit(state, (tx) => ops.removeNetwork(tx, ctx, { ref: "ingress" }))).to.throw(
      "web, which has routes",
    );
  });
});
