import { expect } from "chai";
import { decodeText } from "./decode-text.ts";

describe("decodeText", () => {
  it("decodes UTF-8, and UTF-16 with a byte order mark", () => {
    expect(decodeText(Buffer.from("A=ö"))).to.equal("A=ö");
    expect(decodeText(Buffer.from("\uFEFFA=ö"))).to.equal("A=ö");
    expect(decodeText(Buffer.from("\uFEFFA=ö", "utf16le"))).to.equal("A=ö");
    expect(decodeText(Buffer.from("\uFEFFA=ö", "utf16le").swap16())).to.equal("A=ö");
    expect(decodeText(Buffer.from(""))).to.equal("");
  });

  it("ends lines with LF", () => {
    for (const end of ["\n", "\r\n", "\r", "\r\r\n"])
      expect(decodeText(Buffer.from(`a${end}${end}b${end}`))).to.equal("a\n\nb\n");
    expect(decodeText(Buffer.from("a\rb\n"))).to.equal("a\nb\n");
    expect(decodeText(Buffer.from("a\ntr -d '\r'\n"))).to.equal("a\ntr -d '\r'\n");
  });

  it("names the first line in another encoding", () => {
    expect(() => decodeText(Buffer.from("A=1\r\nB=ö\r\n", "latin1"))).to.throw("(line 2)");
    const appended = Buffer.concat([Buffer.from("A=1\n"), Buffer.from("B=2", "utf16le")]);
    expect(() => decodeText(appended)).to.throw("line 2 has a zero byte");
  });

  it("refuses large files", () => {
    expect(decodeText(Buffer.alloc(2 << 20, "a"))).to.have.length(2 << 20);
    expect(() => decodeText(Buffer.alloc((2 << 20) + 1, "a"))).to.throw("it has more than 2 MiB");
  });

  it("refuses other encodings", () => {
    expect(() => decodeText(Buffer.from("A=ö", "latin1"))).to.throw("it is not a text in UTF-8");
  });
});
