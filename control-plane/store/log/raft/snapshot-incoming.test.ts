import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect } from "chai";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { readSnapshot } from "#control-plane/store/log/raft/snapshot-file.ts";
import { IncomingSnapshot } from "#control-plane/store/log/raft/snapshot-incoming.ts";
import { encodeStream } from "#control-plane/store/log/raft/snapshot-stream.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";

const header = {
  clusterId: "c",
  meta: { index: 9, term: 2, conf: { voters: [1], learners: [], removed: [] } },
  peers: Buffer.from("peers"),
};
const STATE = Array.from({ length: 20 }, (_, i) => Buffer.alloc(1000 + i, i + 1));

describe("incoming snapshot", () => {
  let dir: string;
  let stream: Buffer;

  beforeEach(async () => {
    dir = fs.mkdtempSync(path.join(os.tmpdir(), "tswarm-incoming-"));
    const chunks = async function* () {
      yield* STATE;
    };
    const parts: Buffer[] = [];
    for await (const part of encodeStream({ header, chunks: chunks() })) parts.push(part);
    stream = Buffer.concat(parts);
  });
  afterEach(() => fs.rmSync(dir, { recursive: true }));

  const begin = () => new IncomingSnapshot(nodeDisk, dir, { from: 2, index: 9, term: 2 }, testKeys());
  /** Yields the bytes from `from` to `to`, then fails unless that is the end. */
  async function* part(from: number, to = stream.length): AsyncGenerator<Uint8Array> {
    for (let at = from; at < to; at += 300) yield stream.subarray(at, Math.min(at + 300, to));
    if (to < stream.length) throw new Error("broke");
  }
  const failureOf = (promise: Promise<unknown>) => promise.then(String, (e: Error) => e.message);
  const stateOf = async (tmp: string) => {
    const read: Buffer[] = [];
    for await (const chunk of readSnapshot(nodeDisk, tmp, testKeys())) read.push(chunk);
    return read;
  };

  it("is received over several connections when they break", async () => {
    const incoming = begin();
    for (const to of [1, 20, 4000, 4001, 15_000]) {
      const take = incoming.connect();
      expect(await failureOf(take(part(incoming.offset, to)))).to.equal("broke");
      expect(incoming.offset).to.equal(to);
    }
    await incoming.connect()(part(incoming.offset));
    expect(await stateOf((await incoming.file).tmp)).to.deep.equal(STATE);
  });

  it("accepts pieces only from the newest connection", async () => {
    const incoming = begin();
    const old = incoming.connect();
    const take = incoming.connect();
    expect(await failureOf(old(part(0)))).to.match(/replaced by a newer one/);
    await take(part(incoming.offset));
    expect(await stateOf((await incoming.file).tmp)).to.deep.equal(STATE);
  });

  it("is refused and removed when it resumes at the wrong offset", async () => {
    const incoming = begin();
    const take = incoming.connect();
    await failureOf(take(part(0, 5000)));
    expect(await failureOf(incoming.connect()(part(incoming.offset + 1)))).to.match(/damaged/);
    expect(await failureOf(incoming.file)).to.match(/damaged/);
    expect(fs.readdirSync(dir)).to.deep.equal([]);
  });

  it("is removed when it is aborted", async () => {
    const incoming = begin();
    await failureOf(incoming.connect()(part(0, 5000)));
    incoming.abort();
    expect(await failureOf(incoming.file)).to.match(/damaged/);
    expect(fs.readdirSync(dir)).to.deep.equal([]);
  });
});
