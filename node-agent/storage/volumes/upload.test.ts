import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createDiskRoom } from "./room.ts";
import { uploadVolume } from "./upload.ts";
import { createVolume, isVolume, readSpec } from "./volume-folder.ts";

describe("a volume that a client sends", () => {
  let dir = "";
  let changes: string[];
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "upload-"));
    changes = [];
  });
  afterEach(() => rmSync(dir, { recursive: true }));
  const upload = (meanwhile, { bytes = 1, signal = new AbortController().signal } = {}) => {
    const onChange = (name) => changes.push(name);
    const write = async (folder) => {
      writeFileSync(join(folder, "rows"), "sent");
      meanwhile();
    };
    const options = { dir, claimRoom: createDiskRoom(() => 2 ** 30), requireFiles() {}, onChange };
    return uploadVolume(options, { name: "db", labels: { a: "b" }, bytes, write, signal }).catch(({ code }) => code);
  };

  it("exists only when it is complete", async () => {
    expect(await upload(() => changes.push(String(isVolume(join(dir, "db")))))).to.equal(undefined);
    expect([changes, readdirSync(dir), readSpec(join(dir, "db")).labels]).to.eql([["false", "db"], ["db"], { a: "b" }]);
    expect(readFileSync(join(dir, "db/_data/rows"), "utf8")).to.equal("sent");
  });

  it("leaves nothing if it is interrupted, or the disk has no room", async () => {
    const interrupt = () => {
      throw Object.assign(new Error(), { code: "cancelled" });
    };
    expect([await upload(interrupt), await upload(() => {}, { bytes: 2 ** 31 })]).to.eql(["cancelled", "exhausted"]);
    await upload(() => {}, { signal: AbortSignal.abort() });
    expect([changes, readdirSync(dir)]).to.eql([[], []]);
  });

  it("replaces no volume, even one that is created meanwhile", async () => {
    const create = () => createVolume(join(dir, "db"), { driverOpts: {}, labels: {}, createdAt: 1 });
    expect([await upload(create), await upload(() => {})]).to.eql(["conflict", "conflict"]);
    expect([readdirSync(dir), readdirSync(join(dir, "db/_data"))]).to.eql([["db"], []]);
  });
});
