import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { openCacheLimit } from "./cache-limit.ts";

describe("the build cache of deployments", () => {
  let dir: string;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "cache-limit-"));
  });
  after(() => rmSync(dir, { recursive: true }));

  it("keeps the latest builds of each name and their stages, across restarts", async () => {
    const removed: string[] = [];
    const open = () => openCacheLimit(join(dir, "list"), async (ids) => void removed.push(...ids));
    open().add({ name: "rare", ids: ["rare"] });
    const releases = Array.from({ length: 50 }, (_, i) => `web ${i}`);
    for (const id of releases) {
      open().add({ name: "web", ids: [id, "stage"] });
      await open().trim();
    }
    expect(removed).to.have.members(releases.slice(0, 45));
  });
});
