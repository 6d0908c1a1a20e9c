import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { createVolumeMoves } from "./moves.ts";
import { createDiskRoom } from "./room.ts";
import { markUsed } from "./volume-folder.ts";

const MOVED = { moveId: "move1", volume: "data" };

describe("the nodes' part in the move of a volume", () => {
  let root: string;
  const files = (node: string, ...path: string[]): string => join(root, node, "data/_data", ...path);
  const nodeOf = (node: string) =>
    createVolumeMoves({
      requireFiles: () => {},
      dir: join(root, node),
      runDir: root,
      claimRoom: createDiskRoom(() => 0),
      untilUnused: async () => {},
      onChange() {},
    });
  const pass = async (): Promise<string> => {
    const [there, back] = [createQueue<Uint8Array>(), createQueue<Uint8Array>()];
    const link = (input, output) => ({
      pipeTo: (rsync) => pipeline(input, rsync, () => {}),
      send: async (data) => output.push(Buffer.from(data)),
      signal: new AbortController().signal,
    });
    const began = Promise.withResolvers();
    const connect = async (at) => {
      began.resolve(at);
      return link(back, there);
    };
    const sent = nodeOf("from").send(MOVED, true, connect).finally(there.end);
    const received = Promise.race([began.promise, sent]).then((at) =>
      nodeOf("to").receive(MOVED, at, link(there, back)),
    );
    return (await Promise.all([received.finally(back.end), sent]))[0];
  };

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "moves %HOME% "));
    mkdirSync(files("from"), { recursive: true });
    mkdirSync(join(root, "to"));
    writeFileSync(files("from", "file"), "old");
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it("copies a change that has kept the size and the time of its file, and removals", async () => {
    writeFileSync(files("from", "gone"), "");
    symlinkSync("/etc", files("from", "link"));
    expect(await pass()).to.equal("");
    execFileSync("sh", ["-c", "touch -r file gone; printf new > file; touch -r gone file; rm gone"], {
      cwd: files("from"),
    });
    expect([await pass(), existsSync(files("to"))]).to.deep.equal(["", false]);
    await nodeOf("to").adopt(MOVED);
    expect([readdirSync(files("to")), readFileSync(files("to", "file"), "utf8")]).to.deep.equal([
      ["file", "link"],
      "new",
    ]);
  });

  it("refuses files that don't fit, before it copies any", async () => {
    const { signal } = new AbortController();
    const connect = (offered) => nodeOf("to").receive(MOVED, offered, { signal });
    expect(
      await nodeOf("from")
        .send(MOVED, false, connect, signal)
        .catch(({ code }) => code),
    ).to.equal("exhausted");
  });

  it("takes an adopted copy back for another pass, and discards it", async () => {
    await pass();
    await nodeOf("to").adopt(MOVED);
    await pass();
    expect(existsSync(files("to"))).to.equal(false);
    await nodeOf("to").adopt(MOVED);
    await nodeOf("to").discard(MOVED);
    expect(readdirSync(join(root, "to"))).to.deep.equal([]);
  });

  it("keeps an adopted copy that a task has used", async () => {
    await pass();
    await nodeOf("to").adopt(MOVED);
    markUsed(join(root, "to/data"));
    await nodeOf("to").discard(MOVED);
    expect(readFileSync(files("to", "file"), "utf8")).to.equal("old");
  });

  it("neither overwrites nor discards a volume that another move has brought", async () => {
    await pass();
    await nodeOf("to").adopt(MOVED);
    const other = { ...MOVED, moveId: "move2" };
    expect(
      await nodeOf("to")
        .adopt(other)
        .catch(({ code }) => code),
    ).to.equal("conflict");
    await nodeOf("to").discard(other);
    expect(readFileSync(files("to", "file"), "utf8")).to.equal("old");
  });
});
