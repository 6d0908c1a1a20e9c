import { expect } from "chai";
import { Issues } from "#specs/issues.ts";
import { checkUlimits, parseUlimit, renderUlimit } from "./ulimits.ts";

describe("ulimits", () => {
  it("are parsed and rendered", () => {
    for (const text of ["nofile=1024", "nofile=1024:2048", "core=0", "memlock=-1"])
      expect(renderUlimit(parseUlimit(text)!)).to.equal(text);
    for (const text of ["nofile", "nofile=", "nofile=1:", "nofile=1:2:3", "=1", "nofile=many"])
      expect(parseUlimit(text), text).to.equal(undefined);
  });

  it("are validated", () => {
    const issues = new Issues();
    const limits = ["files=1", "core=5:1", "core=-1:7", "nproc=-2"].map((text) => parseUlimit(text)!);
    checkUlimits(issues, "ulimits", limits);
    expect(issues.list.map(({ field, reason }) => `${field}: ${reason}`)).to.deep.equal([
      'ulimits[0]: there is no limit "files"',
      "ulimits[1]: the soft limit exceeds the hard limit 1",
      "ulimits[2]: core is set twice",
      "ulimits[2]: the soft limit exceeds the hard limit 7",
      "ulimits[3]: a limit is negative",
    ]);
  });
});
