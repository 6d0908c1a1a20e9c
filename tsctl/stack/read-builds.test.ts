import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { stackBuilds } from "#tsctl/stack/read-builds.ts";

const read = (text: string): ReturnType<typeof stackBuilds> => {
  const readFile = (path: string): Buffer => Buffer.from(path.endsWith(".env") ? "V=3" : `in ${path}`);
  const stack = parseStack(text, { name: "shop", directory: "/app", readFile });
  return stackBuilds(stack, { env: stack.env, readFile });
};

describe("builds of a stack", () => {
  it("have the settings of the file, and follow their dependencies", () => {
    const { builds, warnings } = read(`
services:
  web:
    image: team/web:1
    depends_on: [base]
    build:
      dockerfile: Other
      args: [V, UNSET, A=1]
      tags: [team/web]
      secrets: [token, { source: token, target: npm }]
      ssh: [default]
      ulimits: { nofile: 99 }
      platforms: [linux/arm64]
      cache_from: [team/web]
      provenance: false
  base: { build: base }
  db: { image: db }
secrets: { token: { file: t } }`);
    expect(builds.map(({ context, dockerfile, ssh, start }) => [context, dockerfile, ssh, start.names])).to.deep.equal([
      ["/app/base", "", [], ["shop-base:latest"]],
      ["/app", "Other", ["default"], ["team/web:1", "team/web:latest"]],
    ]);
    expect(builds[1]!.start).to.deep.include({
      args: { V: "3", A: "1" },
      secrets: { token: Buffer.from("in /app/t"), npm: Buffer.from("in /app/t") },
      ulimits: [{ name: "nofile", soft: 99, hard: 99 }],
      platform: "linux/arm64",
    });
    expect(warnings).to.deep.equal(["Ignoring unsupported options of builds: cache_from"]);
  });

  for (const [build, problem] of [
    ["https://git.example/a.git", "a URL as the context is not supported"],
    ['{ additional_contexts: ["a=service:none"] }', "there is no service none"],
    ["{ privileged: true }", "is not supported"],
    ["{ provenance: mode=max }", "is not supported"],
    ["{ sbom: true }", "is not supported"],
    ["{ args: [A=$NOPE] }", "variable NOPE is not set"],
    ["{ dockerfile: a, dockerfile_inline: b }", "conflicts with dockerfile"],
    ["{ secrets: [none] }", 'secret "none" is external or not defined'],
    ["{ targt: a }", "is unknown. Write target"],
  ])
    it(`refuse ${build}`, () =>
      expect(() => read(`services:\n  a:\n    build: ${build}`)).to.throw(new RegExp(`line 3.*: ${problem}`)));
});
