import { execFileSync } from "node:child_process";
import {
  closeSync,
  ftruncateSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect } from "chai";
import { plainTarEntries } from "./read-entries.ts";
import { fillHoles } from "./sparse.ts";

const messageOf = (work: Promise<unknown>): Promise<string> => work.then(String, (error) => error.message);

describe("plainTarEntries", () => {
  let dir: string;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-tar-"));
    const file = openSync(join(dir, "hölzer"), "w");
    // The map of so many regions needs several blocks.
    for (let i = 1; i <= 60; i++) writeSync(file, `region ${i}`, i * 8_192);
    ftruncateSync(file, 600_000);
    closeSync(file);
    writeFileSync(join(dir, "next"), "text");
  });
  after(() => rmSync(dir, { recursive: true }));

  const read = async (flags: string): Promise<string[]> => {
    const archive = execFileSync("tar", ["-c", ...flags.split(" "), "hölzer", "next"], { cwd: dir });
    const names: string[] = [];
    for await (const { header, content } of plainTarEntries(Readable.from([archive]))) {
      const expected = readFileSync(join(dir, header.name));
      expect([header.size, expected.equals(await buffer(content))]).to.deep.equal([expected.length, true]);
      names.push(header.name);
    }
    return names;
  };

  for (const flags of ["--format=v7", "--format=posix --sparse --hole-detection=raw"])
    it(`reads what tar ${flags} writes`, async () => expect(await read(flags)).to.deep.equal(["hölzer", "next"]));

  for (const flags of ["--format=gnu", "--format=posix --sparse-version=0.1"])
    it(`refuses the sparse files of tar ${flags}`, async () =>
      expect(await messageOf(read(`${flags} --sparse --hole-detection=raw`))).to.contain("without --sparse"));
});

describe("fillHoles", () => {
  const maps = {
    "overlapping regions": "2\n0\n2\n1\n1\n",
    "a region after the end": "1\n9\n3\n",
    "missing data": "1\n0\n4\n",
    "a negative offset": "1\n-1\n3\n",
    "missing regions": "99999999\n0\n3\n",
  };
  for (const [name, map] of Object.entries(maps))
    it(`refuses ${name}`, async () => {
      const content = Readable.from([Buffer.from(`${map.padEnd(512, "\0")}abc`)]);
      expect(await messageOf(buffer(fillHoles(content, 10)))).to.equal("the map of a sparse file is wrong");
    });
});
