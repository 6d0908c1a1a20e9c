import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createRootfs, removeRootfs } from "./rootfs.ts";

describe("removeRootfs", () => {
  it("removes folders whose paths are too long for the kernel", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-rootfs-"));
    createRootfs({ dir });
    execFileSync("mkdir", ["-p", `${"x".repeat(200)}/`.repeat(30)], { cwd: join(dir, "upper") });
    await removeRootfs({ dir });
    expect(existsSync(dir)).to.equal(false);
  });
});
