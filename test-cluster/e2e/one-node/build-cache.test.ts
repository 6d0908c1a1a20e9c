import { mkdirSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { nodeArchitecture } from "#node-agent/storage/images/platform.ts";
import { configOf, dockerArchive, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";

describe("the cache of builds", () => {
  let at: (...args: string[]) => string;
  let context: string;

  before(async () => {
    const cluster = await sharedCluster(1);
    at = (...args) => tsctl(cluster.node("node1"), ...args);
    context = join(cluster.layout.dir, "build-arguments");
    mkdirSync(context);
    writeFileSync(join(context, "file"), "");
  });

  /** With the same time whenever it is written, so that only its content shows a change. */
  const write = (name, content) => {
    writeFileSync(join(context, name), content);
    utimesSync(join(context, name), 1, 1);
  };
  const buildWith = (flags, lines) => {
    write("Dockerfile", lines.join("\n"));
    return at("build", "-q", ...flags, context).trim();
  };
  const build = (lines, ...args) =>
    buildWith(
      args.map((arg) => `--build-arg=${arg}`),
      lines,
    );
  const settingsOf = (image) => JSON.parse(at("image", "inspect", "--format", "{{json .Config}}", image));

  it("follows the value of an argument that no RUN sees, and is used for a value that it knows", () => {
    const lines = (value) => ["FROM localhost/busybox:1", `ARG V=${value}`, "COPY file /v$V/", "ENV X=$V"];
    const first = build(lines("a"));
    for (const [image, value] of [
      [build(lines("a"), "V=b"), "b"],
      [build(lines("c")), "c"],
    ])
      expect(at("run", "--rm", image, "sh", "-c", "echo $X /v?/*")).to.equal(`${value} /v${value}/file\n`);
    expect(build(lines("a"))).to.equal(first);
    expect(settingsOf(first).ExposedPorts ?? {}).to.deep.equal({});
    expect(at("image", "history", "--no-trunc", first))
      .to.contain("ENV X=")
      .and.not.to.contain("EXPOSE");
  });

  it("keeps the results of --no-cache instead of the former ones", () => {
    const stage = (path) => ["FROM localhost/busybox:1", `RUN cat /proc/sys/kernel/random/uuid > ${path}`];
    const lines = [...stage("/w"), ...stage("/v"), "COPY --from=0 /w /"];
    const former = buildWith(["-t", "renewed:1"], lines);
    const renewed = buildWith(["--no-cache", "-t", "renewed:2"], lines);
    expect(renewed).not.to.equal(former);
    expect(() => buildWith(["--no-cache", "-t", "renewed:2"], [...lines, "FROM localhost/missing:1"])).to.throw(
      "missing",
    );
    expect(build(lines)).to.equal(renewed);
    at("image", "tag", "localhost/busybox:1", "localhost/renamed:1");
    const renamed = lines.map((line) => line.replace("busybox", "renamed"));
    const edited = buildWith(["-t", "renewed:3"], [...renamed, "USER 1"]);
    at("image", "rm", "localhost/renamed:1");
    expect(at("run", "--rm", edited, "cat", "/v")).to.equal(at("run", "--rm", renewed, "cat", "/v"));
  });

  const TRIGGERS = ["ONBUILD ARG V", "ONBUILD LABEL v=$V", "ONBUILD RUN --mount=type=bind,target=/m cp /m/mounted /"];
  for (const base of ["a stage", "an image"])
    it(`follows what the ONBUILD instructions of ${base} get, and nothing else`, () => {
      const stage = ["FROM localhost/busybox:1 AS base", ...TRIGGERS];
      if (base === "an image") buildWith(["-t", "localhost/triggers:1"], stage);
      const lines = base === "an image" ? ["FROM localhost/triggers:1"] : [...stage, "FROM base"];
      const buildFor = (value, content) => {
        write("mounted", content);
        return build(lines, `V=${value}`);
      };
      const first = buildFor("a", "1");
      expect(settingsOf(buildFor("b", "1")).Labels).to.deep.equal({ v: "b" });
      expect(at("run", "--rm", buildFor("a", "2"), "cat", "/mounted")).to.equal("2");
      expect(buildFor("a", "1")).to.equal(first);
      const renewed = buildWith(["--no-cache", "--build-arg=V=a"], lines);
      expect(buildFor("a", "1")).to.equal(renewed).and.not.to.equal(first);
    });

  it("follows a base that differs only in its settings", async () => {
    const layers = [await tar([{ name: "a", content: "" }])];
    for (const value of ["X=a", "X=b"]) {
      const archive = join(context, "..", "settings.tar");
      const config = { ...JSON.parse(configOf(layers, { Env: [value] })), os: "linux", architecture: nodeArchitecture };
      writeFileSync(
        archive,
        await dockerArchive(["localhost/settings:1"], layers, Buffer.from(JSON.stringify(config))),
      );
      at("image", "load", "-i", archive);
      const image = build(["FROM localhost/settings:1", "COPY file /"]);
      expect(settingsOf(image).Env).to.include(value);
      expect(at("image", "history", "--no-trunc", image)).not.to.contain("FROM");
    }
  });
});
