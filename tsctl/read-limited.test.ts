import { createReadStream, readFileSync } from "node:fs";
import { expect } from "chai";
import { readLocalFile, readStream } from "./read-limited.ts";

describe("files that tsctl reads into memory", () => {
  it("are read completely", () => {
    const path = import.meta.filename;
    expect(readLocalFile(path)).to.deep.equal(readFileSync(path));
    expect(readLocalFile("/dev/null")).to.have.length(0);
  });

  it("are refused if they are streams without an end", async () => {
    expect(await readStream(createReadStream("/dev/zero")).catch(String)).to.contain("it has more than 16 MiB");
  });

  it("are refused if they are too large, have no end, or are missing", () => {
    expect(() => readLocalFile("/dev/zero")).to.throw("it has more than 16 MiB");
    expect(() => readLocalFile("/etc")).to.throw("it is a directory");
    expect(() => readLocalFile("/none"))
      .to.throw(/.+/)
      .with.property("code", "ENOENT");
  });
});
