import { Readable } from "node:stream";
import { expect } from "chai";
import { extract, pack } from "tar-stream";
import { renameEntries } from "./rename-entries.ts";

describe("renameEntries", () => {
  const copied = async (keepsOwners?: boolean): Promise<string[]> => {
    const archive = pack({});
    archive.entry({ name: "bin", type: "directory", mode: 0o3755 });
    archive.entry({ name: "bin/su", mode: 0o6755 }, "program");
    archive.finalize();
    const renamed = renameEntries(archive as AsyncIterable<Uint8Array>, "bin", "tools", keepsOwners);
    const entries: string[] = [];
    for await (const entry of Readable.from(renamed).pipe(extract())) {
      entries.push(`${entry.header.name} ${entry.header.mode!.toString(8)}`);
      entry.resume();
    }
    return entries;
  };

  it("renames a folder and what is in it", async () => {
    expect(await copied()).to.deep.equal(["tools 3755", "tools/su 6755"]);
  });

  it("removes set-user-ID bits if files get another owner", async () => {
    expect(await copied(false)).to.deep.equal(["tools 1755", "tools/su 755"]);
  });
});
