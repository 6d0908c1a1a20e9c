import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { findStackFiles } from "./find-files.ts";

describe("the stack files of a command without -c", () => {
  let folder: string;
  const create = (name: string): string => {
    writeFileSync(join(folder, name), "");
    return join(folder, name);
  };
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-find-"));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it("have the names and the order of Compose", () => {
    expect(() => findStackFiles(folder, {})).to.throw("Name the stack file with -c");
    for (const name of ["docker-compose.yaml", "docker-compose.yml", "compose.yml", "compose.yaml"]) {
      const path = create(name);
      expect(findStackFiles(folder, {})).to.deep.equal([path]);
    }
  });

  it("are found in a folder above, with their override", () => {
    const paths = [create("compose.yaml"), create("docker-compose.override.yml")];
    mkdirSync(join(folder, "src"));
    expect(findStackFiles(join(folder, "src"), {})).to.deep.equal(paths);
  });

  it("are those of COMPOSE_FILE if it is set", () => {
    create("compose.yaml");
    expect(findStackFiles(folder, { COMPOSE_FILE: "a.yml:/b.yml" })).to.deep.equal([resolve("a.yml"), "/b.yml"]);
  });
});
