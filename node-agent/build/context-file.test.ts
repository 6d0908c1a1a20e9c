import { constants, mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { makeNode } from "#base/linux/special-files.ts";
import { readContextFile } from "./context-file.ts";

describe("files of a build's context", () => {
  it("are read only if they are files of the context", () => {
    const context = mkdtempSync(join(tmpdir(), "tswarm-context-"));
    try {
      writeFileSync(join(context, "Dockerfile"), "FROM scratch\n");
      symlinkSync("/Dockerfile", join(context, "link"));
      symlinkSync("/etc/passwd", join(context, "host"));
      makeNode(join(context, "pipe"), constants.S_IFIFO | 0o600, 0, 0);
      // /dev/zero never ends.
      makeNode(join(context, "zero"), constants.S_IFCHR | 0o600, 1, 5);
      writeFileSync(join(context, "large"), "");
      truncateSync(join(context, "large"), 2 ** 40);
      for (const path of ["Dockerfile", "./Dockerfile", "link"])
        expect(readContextFile(context, path)?.toString(), path).to.equal("FROM scratch\n");
      for (const path of ["missing", "host", "../../etc/passwd", "pipe", "zero", "."])
        expect(readContextFile(context, path), path).to.equal(undefined);
      expect(() => readContextFile(context, "large")).to.throw("large: it has 1099511627776 bytes");
    } finally {
      rmSync(context, { recursive: true });
    }
  });
});
