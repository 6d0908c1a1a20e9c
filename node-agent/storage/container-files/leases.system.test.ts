import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect } from "chai";
import { packFiles } from "./pack-files.ts";

/** Holds a write lease until its input ends, and says when somebody waits for it. */
const HOLDER = `import fcntl, signal, sys
signal.signal(signal.SIGIO, lambda *_: print("wanted", flush=True))
signal.alarm(10)
file = open(sys.argv[1], "r+")
fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
print("held", flush=True)
sys.stdin.read()`;

it("packFiles lets other work run while it waits for the lease of a file", async () => {
  using cleanup = new DisposableStack();
  const dir = cleanup.adopt(mkdtempSync(join(tmpdir(), "tswarm-lease-")), (path) => rmSync(path, { recursive: true }));
  writeFileSync(join(dir, "file"), "content");
  const holder = spawn("python3", ["-c", HOLDER, join(dir, "file")]);
  const ended = once(holder, "exit");
  await once(holder.stdout, "data");
  holder.stdout.once("data", () => holder.stdin.end());
  expect(`${await buffer(packFiles(join(dir, "file"), "file"))}`).to.include("content");
  expect(await ended).to.deep.equal([0, null]);
}).timeout(30_000);
