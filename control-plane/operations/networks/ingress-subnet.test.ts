import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { commit, create, ctx, joins, network, pass } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { ClusterSpec } from "#proto/gen/types.ts";

const started = (spec: Partial<ClusterSpec>, routes: string[] = []) => {
  const state = createState();
  const pem = Buffer.from("pem");
  const secrets = { caCertificatePem: pem, caKeyPem: pem, joinTokenWorker: "w", joinTokenManager: "m" };
  commit(state, (tx) => ops.initCluster(tx, ctx, { id: "c1", spec: ClusterSpec.fromPartial(spec), ...secrets }));
  joins(state, "node1", "alpha", routes);
  pass(state);
  const subnetsOf = (name: string): string[] => state.networkByName(name, "")!.subnets.map(({ subnet }) => subnet);
  return { state, subnetsOf };
};

describe("the ingress subnet of a new cluster", () => {
  it("leaves a /16 pool to the networks of users", () => {
    const { state, subnetsOf } = started({ poolsV4: ["10.20.0.0/16"] });
    create(state, network("app"));
    expect([subnetsOf("ingress")[0], ...subnetsOf("app")]).to.deep.equal(["198.19.0.0/16", "10.20.0.0/24"]);
  });

  it("avoids the routes of the node, and leaves 10.0.0.0/16 to the site", () => {
    const { state, subnetsOf } = started({}, ["198.18.0.0/15"]);
    create(state, network("app"));
    expect([subnetsOf("ingress")[0], ...subnetsOf("app")]).to.deep.equal(["249.117.0.0/16", "10.1.0.0/24"]);
  });

  it("is the requested one, which the default bridge avoids", () => {
    const { subnetsOf } = started({ ingressSubnets: ["172.17.0.0/20"] });
    expect(subnetsOf("ingress").join(" ")).to.match(/^172\.17\.0\.0\/20 fd\S+\/64$/);
    expect(subnetsOf("bridge")).to.deep.equal(["172.16.0.0/16"]);
  });
});
