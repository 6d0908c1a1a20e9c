import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { mock } from "node:test";
import { expect } from "chai";
import { continueContainer, START_FIFO } from "./start-fifo.ts";

describe("the FIFO of a created container", () => {
  it("counts the container as started if it ends just before the byte is written", () => {
    const dir = fs.mkdtempSync("/tmp/tswarm-fifo-");
    const fifo = `${dir}/${START_FIFO}`;
    execFileSync("mkfifo", [fifo]);
    const reader = fs.openSync(fifo, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
    const remove = mock.method(fs, "rmSync", (path: string) => {
      fs.unlinkSync(path);
      fs.closeSync(reader);
    });
    syncBuiltinESMExports();
    try {
      expect(continueContainer(fifo)).to.equal(true);
      expect(remove.mock.callCount()).to.equal(1);
    } finally {
      remove.mock.restore();
      syncBuiltinESMExports();
      fs.rmSync(dir, { recursive: true });
    }
  });
});
