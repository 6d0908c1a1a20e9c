import { chmodSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { contextDigests } from "./context-digest.ts";

describe("digests of a build's files", () => {
  const PATHS = ["a", "sub/", ".", "link/passwd", "../../etc", "$X"];
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-context-");
    mkdirSync(join(dir, "sub"));
    for (const path of ["a", "sub/b"]) writeFileSync(join(dir, path), "1");
    symlinkSync("/etc", join(dir, "link"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const changedBy = async (change: () => void): Promise<string[]> => {
    const digests = () => contextDigests(dir, PATHS, new AbortController().signal);
    const before = await digests();
    change();
    return [...(await digests())].filter(([path, digest]) => before.get(path) !== digest).map(([path]) => path);
  };
  const WHOLE = PATHS.slice(2);

  it("change with the contents, names and modes below their path", async () => {
    expect(await changedBy(() => writeFileSync(join(dir, "a"), "2"))).to.deep.equal(["a", ...WHOLE]);
    expect(await changedBy(() => chmodSync(join(dir, "sub/b"), 0o700))).to.deep.equal(["sub/", ...WHOLE]);
    expect(await changedBy(() => renameSync(join(dir, "sub/b"), join(dir, "sub/c")))).to.deep.equal(["sub/", ...WHOLE]);
  });

  it("don't change with times", async () => {
    expect(await changedBy(() => utimesSync(join(dir, "a"), 1, 1))).to.deep.equal([]);
  });
});
