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
import { tarEnd, tarHeader } from "./write-header.ts";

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

  const sparse = ["gnu", ...["0.0", "0.1", "1.0"].map((version) => `posix --sparse-version=${version}`)];
  for (const flags of ["--format=v7", ...sparse.map((format) => `--format=${format} --sparse --hole-detection=raw`)])
    it(`reads what tar ${flags} writes`, async () => expect(await read(flags)).to.deep.equal(["hölzer", "next"]));

  const headersOf = async (archive: Buffer) => {
    const headers = [];
    for await (const { header } of plainTarEntries(Readable.from([archive]), true)) headers.push(header);
    return headers;
  };

  for (const format of ["gnu", "posix"])
    it(`reads long names, large ids and early times of the format ${format}, and skips contents`, async () => {
      const long = "n".repeat(200);
      const flags = [`--format=${format}`, "--owner=a:3000000", "--mtime=@-5", `--transform=s/next/${long}/`];
      const archive = execFileSync("tar", ["-c", ...flags, "hölzer", "next", "next"], { cwd: dir });
      const [, file, link] = await headersOf(archive);
      expect(file).to.deep.include({ name: long, uid: 3_000_000, mtime: new Date(-5_000), size: 4 });
      expect(link).to.include({ type: "link", linkname: long });
    });

  const fileHeader = (name: string, size = 0): Uint8Array =>
    tarHeader({ type: "file", name, size, mode: 0o600, uid: 0, gid: 0, mtime: new Date(0) });

  it("finds no entries that GNU tar does not list", async () => {
    const hidden = [fileHeader("hidden"), tarEnd()];
    const afterEnd = await headersOf(Buffer.concat([fileHeader("listed"), tarEnd(), ...hidden]));
    expect(afterEnd.map(({ name }) => name)).to.deep.equal(["listed"]);
    for (const before of [Buffer.alloc(512), fileHeader("folder/", 512)])
      expect(await messageOf(headersOf(Buffer.concat([before, ...hidden])))).to.equal("a header is wrong");
  });

  it("refuses damaged pax records", async () => {
    const archive = Buffer.concat([fileHeader("n".repeat(200)), tarEnd()]);
    archive.write("x", 512);
    expect(await messageOf(headersOf(archive))).to.equal("a header is wrong");
  });

  it("refuses names with a zero byte", async () => {
    const archive = Buffer.concat([fileHeader(`..\0/${"n".repeat(200)}`), tarEnd()]);
    expect(await messageOf(headersOf(archive))).to.equal("a name has a zero byte");
  });

  it("refuses damaged and truncated archives", async () => {
    const archive = execFileSync("tar", ["-c", "next"], { cwd: dir });
    const damaged = [Buffer.concat([Buffer.from("x"), archive]), archive.subarray(0, 514), archive.subarray(0, 1024)];
    const messages = await Promise.all(damaged.map((bytes) => messageOf(headersOf(bytes))));
    expect(messages).to.deep.equal(["a header is wrong", "unexpected end of data", "its end is missing"]);
  });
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
      expect(await messageOf(buffer(fillHoles(content, { size: 10 })))).to.equal("the map of a sparse file is wrong");
    });
});
