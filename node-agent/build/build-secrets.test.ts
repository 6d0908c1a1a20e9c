import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { expect } from "chai";
import { secretFlags } from "./build-secrets.ts";

describe("secrets of builds", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-secrets-");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("reach buildah only if they become variables", () => {
    const flags = secretFlags({ file: Buffer.from("one"), variable: Buffer.from("two") }, ["variable"], dir);
    const sources = flags.flatMap((flag) => /src=(.*)/.exec(flag)?.[1] ?? []);
    expect(sources.map((path) => readFileSync(path, "utf8"))).to.deep.equal(["tswarm-placeholder-0\n", "two"]);
  });

  it("can't have ids that name other files", () => {
    for (const id of ["../../../etc/cron.d/x", "a,env=HOME"])
      expect(() => secretFlags({ [id]: Buffer.from("1") }, [], dir)).to.throw("Choose another one");
  });
});
