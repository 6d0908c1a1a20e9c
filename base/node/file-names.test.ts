import { expect } from "chai";
import * as fc from "fast-check";
import { decodeName, encodeName } from "./file-names.ts";

describe("names of files", () => {
  const decode = (bytes: Uint8Array): string => decodeName(Buffer.from(bytes).toString("latin1"));

  it("keep their bytes", async () => {
    await fc.assert(fc.property(fc.uint8Array(), (bytes) => encodeName(decode(bytes)).equals(bytes)));
  });

  it("are ordinary text in each part that is UTF-8", () => {
    const bytes = Buffer.concat([Buffer.from("é💩/"), Buffer.of(0xff)]);
    expect(decode(bytes)).to.equal("é💩/\udcff");
    expect(encodeName("é💩/\udcff")).to.deep.equal(bytes);
  });
});
