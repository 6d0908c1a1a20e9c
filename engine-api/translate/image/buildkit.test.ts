import { expect } from "chai";
import { solveStart } from "#engine-api/translate/image/buildkit.ts";

describe("requests of buildx", () => {
  it("become builds", () => {
    const options = {
      filename: "Other",
      "build-arg:A": "1",
      "label:a:b": "c",
      "context:base": "local:base",
      target: "last",
      platform: "linux/arm64",
      "no-cache": "",
      "image-resolve-mode": "pull",
      "add-hosts": "db=10.0.0.1,v6=::1",
      "force-network-mode": "none",
      "shm-size": "1024",
      ulimit: "nofile=1:2,core=0:0",
    };
    expect(solveStart("dockerfile.v0", options, [{ type: "moby", attributes: { name: "a:1,b" } }])).to.deep.include({
      dockerfile: "Other",
      names: ["a:1", "b"],
      args: { A: "1" },
      labels: { "a:b": "c" },
      contexts: { base: "local:base" },
      target: "last",
      platform: "linux/arm64",
      noCache: true,
      pull: true,
      hosts: ["db:10.0.0.1", "v6:::1"],
      network: "none",
      shmSizeBytes: 1024,
      ulimits: [
        { name: "nofile", soft: 1, hard: 2 },
        { name: "core", soft: 0, hard: 0 },
      ],
    });
    expect(solveStart("dockerfile.v0", { "image-resolve-mode": "local" }, [])).to.include({
      noCache: false,
      pull: false,
    });
  });

  for (const [options, flag] of [
    [{ requestid: "frontend.lint" }, "--call"],
    [{ platform: "linux/amd64,linux/arm64" }, "--platform"],
    [{ "attest:sbom": "" }, "--attest"],
    [{ ulimit: "nofile" }, "--ulimit"],
  ] as const)
    it(`are refused with ${flag}`, () => expect(() => solveStart("dockerfile.v0", options, [])).to.throw(`${flag}: `));

  it("are refused with other frontends and outputs", () => {
    expect(() => solveStart("gateway.v0", { source: "a/b" }, [])).to.throw("can't run the frontend a/b");
    expect(() => solveStart("dockerfile.v0", {}, [{ type: "local", attributes: {} }])).to.throw('the type "local"');
    const annotated = { type: "moby", attributes: { "annotation.a": "b" } };
    expect(() => solveStart("dockerfile.v0", {}, [annotated])).to.throw("--annotation");
  });
});
