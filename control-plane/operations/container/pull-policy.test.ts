import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { runContainer } from "./containers.ts";

describe("a container whose registry fails", () => {
  const image = "registry.example/web:1";
  const run = (pullPolicy) => () => {
    const c = operatedCluster(1);
    const images = [{ digest: "sha256:old", names: [image], indexDigests: [] }];
    c.changeNode("n1", (node) => ({ ...node, description: { ...node.description, images } }));
    const request = RunContainerRequest.fromPartial({ node: "n1", spec: { container: { image, pullPolicy } } });
    const answers = new Map([[image, new TswarmError("forbidden", "401 Unauthorized")]]);
    return c.run((tx) => runContainer(tx, c.ctx, request, answers)).spec.container.imageDigest;
  };

  it("gets the image of its node only without --pull always", () => {
    expect(run(PullPolicy.PULL_MISSING)()).to.equal("sha256:old");
    expect(run(PullPolicy.PULL_ALWAYS)).to.throw("401 Unauthorized");
  });
});
