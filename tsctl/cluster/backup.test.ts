import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { CLUSTER, oldState } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { encodeBackup } from "#control-plane/store/backup-file/format.ts";
import { saveChecked } from "#tsctl/save-checked.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

const HEADER = { clusterId: CLUSTER, createdAt: 1_000, index: 10, version: "0.1.0", raftIds: [1, 2, 3] };
const PIECES = [...encodeBackup(HEADER, oldState().snapshot())];
const FILE = Buffer.concat(PIECES);

describe("tsctl cluster backup", () => {
  const run = (args: string[], pieces: readonly Buffer[], options: FakeOptions = {}) =>
    tsctl(new FakeCluster(), ["cluster", "backup", ...args], {
      ...options,
      quorum: {
        async *backup() {
          for (const data of pieces) yield { data };
        },
      },
    });

  it("writes the manager's backup to a file, and summarises its contents with a warning about the keys", async () => {
    const saved = new Map<string, Uint8Array>();
    const { out, code } = await run(["/b"], PIECES, { saved });
    expect(code).to.equal(0);
    expect(Buffer.from(saved.get("/b")!).equals(FILE)).to.equal(true);
    expect(out).to.not.contain("replaced");
    expect((await run(["/b"], PIECES, { saved })).out).to.contain("The existing file was replaced.");
    expect(out).to.contain("2 services, 4 networks, 4 nodes, 0 tasks").and.contain("contains the keys of the cluster");
  });

  it("encrypts with a key file, which it creates only once", async () => {
    const saved = new Map<string, Uint8Array>();
    const backUp = (...args: string[]) =>
      tsctl(new FakeCluster(), ["cluster", "backup", "--key-file", "/key", ...args], {
        saved,
        files: Object.fromEntries(saved),
        quorum: {
          async *backup({ key }) {
            const lock = { unlockKey: key, salt: Buffer.alloc(32, 1) };
            for (const data of encodeBackup(HEADER, oldState().snapshot(), lock)) yield { data };
          },
        },
      });
    expect((await backUp("/first")).err).to.contain("Created the key /key");
    expect(await backUp("/second")).to.include({ code: 0, err: "" });
    expect((await backUp("--verify", "/first")).out).to.contain("is complete");
    expect((await backUp("/key")).err).to.contain("would replace its own key");
    saved.set("/key", Buffer.from("something else"));
    expect((await backUp("/third")).err).to.contain("/key contains no key");
    saved.delete("/key");
    expect((await backUp("--verify", "/first")).err).to.contain("/key does not exist");
  });

  it("refuses a backup without encryption if there is a key file", async () => {
    const saved = new Map<string, Uint8Array>();
    const results = [await run(["--key-file", "/key", "/b"], PIECES, { saved })];
    expect([...saved.keys()]).to.deep.equal(["/key"]);
    const files = { "/key": saved.get("/key")!, "/b": FILE };
    for (const verb of [["backup", "--verify"], ["restore"]])
      results.push(await tsctl(new FakeCluster(), ["cluster", ...verb, "--key-file", "/key", "/b"], { files }));
    for (const { err } of results) expect(err).to.contain("the backup is not encrypted");
  });

  it("leaves no file if the backup is incomplete", async () => {
    const saved = new Map<string, Uint8Array>();
    const { err, code } = await run(["/b"], PIECES.slice(0, -1), { saved });
    expect([code, saved.size]).to.deep.equal([1, 0]);
    expect(err).to.contain("truncated");
  });

  it("writes the backup to standard output and messages to stderr, but refuses a terminal", async () => {
    const { out, err, code } = await run(["-"], PIECES);
    expect(code).to.equal(0);
    expect(out).to.equal(FILE.toString());
    expect(err).to.contain("Backed up cluster default");
    const shown = await run(["-"], PIECES, { tty: true });
    expect([shown.code, shown.out]).to.deep.equal([1, ""]);
  });

  it("verifies a backup without a cluster", async () => {
    const check = (bytes: Uint8Array) =>
      tsctl(undefined, ["cluster", "backup", "--verify", "/b"], { files: { "/b": bytes } });
    expect((await check(FILE)).out).to.contain("/b is complete: cluster default");
    const broken = Buffer.from(FILE);
    broken[100]! ^= 1;
    const { code, err } = await check(broken);
    expect(code).to.equal(1);
    expect(err).to.contain("damaged");
  });
});

describe("saveChecked", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "save-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));
  async function* pieces(...texts: string[]) {
    for (const text of texts) yield Buffer.from(text);
  }
  const read = async (written: AsyncIterable<Uint8Array>): Promise<string> => {
    let text = "";
    for await (const piece of written) text += Buffer.from(piece);
    return text;
  };

  it("removes the file of a check that does not read it, without a later error", async () => {
    for (let i = 0; i < 20; i++) {
      const refusal = await saveChecked(join(dir, "trial"), pieces(), () => Promise.reject("no")).catch((e) => e);
      expect(refusal).to.equal("no");
    }
    expect(readdirSync(dir)).to.deep.equal([]);
  });

  it("replaces an existing file after the check, readable only by its owner", async () => {
    const path = join(dir, "b");
    writeFileSync(path, "old", { mode: 0o644 });
    writeFileSync(`${path}.part`, "left over by another", { mode: 0o644 });
    chmodSync(`${path}.part`, 0o644);
    let checked = "";
    const replaced = await saveChecked(path, pieces("ne", "w"), async (written) => {
      checked = await read(written);
      expect(readFileSync(path, "utf8")).to.equal("old");
    });
    expect([
      replaced,
      await saveChecked(join(dir, "c"), pieces("new"), async (w) => void (await read(w))),
    ]).to.deep.equal([true, false]);
    rmSync(join(dir, "c"));
    expect([checked, readFileSync(path, "utf8")]).to.deep.equal(["new", "new"]);
    expect(statSync(path).mode & 0o777).to.equal(0o600);
    expect(readdirSync(dir)).to.deep.equal(["b"]);
  });

  it("keeps the existing file if the check or the source fails", async () => {
    const path = join(dir, "b");
    writeFileSync(path, "old");
    const failing = async () => {
      throw new Error("bad");
    };
    async function* breaking() {
      yield Buffer.from("ne");
      throw new Error("bad");
    }
    const message = (work: Promise<unknown>) => work.catch((e: Error) => e.message);
    expect(await message(saveChecked(path, pieces("new"), failing))).to.equal("bad");
    expect(await message(saveChecked(path, breaking(), async () => {}))).to.equal("bad");
    expect(readFileSync(path, "utf8")).to.equal("old");
    expect(existsSync(`${path}.part`)).to.equal(false);
  });
});
