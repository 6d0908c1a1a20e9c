import { appendFileSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { ReadOptions } from "./read-logs.ts";
import { rotate } from "./rotate.ts";
import { eachLine } from "./testing/each-line.ts";

const START = Date.UTC(2026, 10, 21);
/** A line of the log file, written at second n. */
const line = (n: number, text: string, stream = "stdout", flag = "F") =>
  `${new Date(START + n * 1000).toISOString().replace("Z", "000000+00:00")} ${stream} ${flag} ${text}\n`;

describe("readLogs", () => {
  let dir: string;
  let path: string;
  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-logs-");
    path = join(dir, "log");
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));

  const all = (changes: Partial<ReadOptions> = {}): ReadOptions => ({
    follow: false,
    tail: -1,
    since: 0,
    stdout: true,
    stderr: true,
    signal: new AbortController().signal,
    ended: new AbortController().signal,
    ...changes,
  });
  const texts = async (changes: Partial<ReadOptions> = {}) => {
    const found: string[] = [];
    for await (const { data } of eachLine(path, all(changes))) found.push(Buffer.from(data).toString());
    return found;
  };
  /** Reads `count` lines, and calls `onLine` with the number of lines after each one. */
  const follow = async (count: number, changes: Partial<ReadOptions>, onLine: (n: number) => void) => {
    const abort = new AbortController();
    const found: string[] = [];
    for await (const { data } of eachLine(path, all({ follow: true, signal: abort.signal, ...changes }))) {
      found.push(Buffer.from(data).toString());
      onLine(found.length);
      if (found.length === count) abort.abort();
    }
    return found;
  };

  it("finds the lines since a time in large files, also before a stretch with a wrong clock", async () => {
    const lines = (from: number, count: number) =>
      Array.from({ length: count }, (_, i) => line(from + i, `${from + i} `.padEnd(1_000)));
    writeFileSync(`${path}.1`, lines(0, 3_000).join(""));
    writeFileSync(path, [...lines(3_000, 4_000), ...lines(-9_000, 5_000), ...lines(7_000, 10)].join(""));
    for (const first of [1, 1_500, 2_999, 3_000, 5_432, 7_009]) {
      const found = (await texts({ since: START + first * 1_000 })).map(Number);
      expect([found[0], found.length]).to.deep.equal([first, 7_010 - first]);
    }
  });

  it("returns nothing when there is no file", async () => {
    expect(await texts()).to.deep.equal([]);
    expect(await texts({ tail: 5 })).to.deep.equal([]);
  });

  it("misses no file when the log is rotated while it is opened", async () => {
    const written: string[] = [];
    const reopen = async () => writeFileSync(path, "");
    for (let n = 0; n < 40; n++) {
      written.push(`${n}`);
      appendFileSync(path, line(n, `${n}`));
      const [found] = await Promise.all([texts(), rotate({ path, files: n + 2, reopen })]);
      expect(found).to.deep.equal(written);
    }
  });

  it("reads rotated files from oldest to newest, and joins a line across two files", async () => {
    writeFileSync(`${path}.2`, line(1, "one"));
    writeFileSync(`${path}.1`, line(2, "two") + line(3, "thr", "stdout", "P"));
    writeFileSync(path, line(4, "ee") + line(5, "four", "stderr"));
    writeFileSync(`${path}.tmp`, line(9, "not a log"));
    expect(await texts()).to.deep.equal(["one", "two", "three", "four"]);
    expect(await texts({ stderr: false })).to.deep.equal(["one", "two", "three"]);
    expect(await texts({ since: START + 2000 })).to.deep.equal(["two", "three", "four"]);
  });

  it("finds the last N lines for every N", async () => {
    const streams = ["stdout", "stdout", "stderr"];
    const lines = Array.from({ length: 60 }, (_, n) => ({
      n,
      stream: streams[n % 3]!,
      text: `${n}${"x".repeat((n % 7) * 3000)}`,
    }));
    const write = (file: string, some: typeof lines) => {
      const pieces = some.map(({ n, stream, text }) =>
        n % 5 ? line(n, text, stream) : line(n, text.slice(0, 1), stream, "P") + line(n, text.slice(1), stream),
      );
      writeFileSync(file, pieces.join(""));
    };
    write(`${path}.1`, lines.slice(0, 25));
    write(path, lines.slice(25));
    for (const stderr of [true, false])
      for (let tail = 0; tail <= 62; tail++) {
        const wanted = lines.filter(({ stream }) => stderr || stream === "stdout").map(({ text }) => text);
        expect(await texts({ tail, stderr }), `tail ${tail}`).to.deep.equal(tail === 0 ? [] : wanted.slice(-tail));
      }
  });

  it("returns output without a newline when it does not follow", async () => {
    writeFileSync(path, line(1, "a") + line(2, "prompt> ", "stdout", "P"));
    expect(await texts()).to.deep.equal(["a", "prompt> "]);
    expect(await texts({ tail: 1 })).to.deep.equal(["prompt> "]);
  });

  it("skips malformed lines of a crash, and a line that is being written", async () => {
    writeFileSync(path, `${line(1, "a")}\0\0\0\0\n${line(2, "b")}${line(3, "half").slice(0, 20)}`);
    expect(await texts()).to.deep.equal(["a", "b"]);
    expect(await texts({ tail: 1 })).to.deep.equal(["b"]);
  });

  it("returns no lines after a time, which don't count as the last ones either", async () => {
    writeFileSync(path, [1, 2, 3, 4].map((n) => line(n, String(n))).join(""));
    expect(await texts({ until: START + 3_000 })).to.deep.equal(["1", "2", "3"]);
    expect(await texts({ until: START + 3_000, tail: 2 })).to.deep.equal(["2", "3"]);
  });

  it("follows a file that is created later, whatever the size of the writes", async () => {
    const parts = [line(1, "one"), line(2, "two").slice(0, 30), line(2, "two").slice(30), line(3, "three")];
    const reading = follow(3, {}, () => {});
    for (const part of parts) {
      appendFileSync(path, part);
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    expect(await reading).to.deep.equal(["one", "two", "three"]);
  });

  it("follows after the last N lines, and returns nothing when it was aborted before", async () => {
    writeFileSync(path, line(1, "old") + line(2, "last"));
    const found = await follow(3, { tail: 1 }, (n) => appendFileSync(path, line(2 + n, `new ${n}`)));
    expect(found).to.deep.equal(["last", "new 1", "new 2"]);
    expect(await texts({ follow: true, signal: AbortSignal.abort() })).to.deep.equal([]);
  });

  it("ends after the last output when the log is complete", async () => {
    const writer = new AbortController();
    writeFileSync(path, line(1, "one"));
    const reading = follow(-1, { ended: writer.signal }, (n) => {
      if (n > 1) return;
      renameSync(path, `${path}.1`);
      writeFileSync(path, line(2, "two") + line(3, "no end", "stdout", "P"));
      writer.abort();
    });
    expect(await reading).to.deep.equal(["one", "two", "no end"]);
    expect(await follow(-1, { ended: writer.signal }, () => {})).to.deep.equal(["one", "two", "no end"]);
  });

  it("follows across rotations without losing or repeating a line", async () => {
    const total = 400;
    let written = 0;
    const write = () => {
      if (written % 37 === 36) {
        // As in a real rotation, the writer still writes to the renamed file before it creates the new one.
        renameSync(path, `${path}.1`);
        appendFileSync(`${path}.1`, line(written, String(written++)));
        writeFileSync(`${path}.tmp`, "");
        renameSync(`${path}.tmp`, path);
      } else appendFileSync(path, line(written, String(written++)));
    };
    write();
    const found = await follow(total, {}, () => {
      if (written < total) write();
    });
    expect(found).to.deep.equal(Array.from({ length: total }, (_, n) => String(n)));
  });

  it("follows a log that somebody empties, as logrotate does with copytruncate", async () => {
    writeFileSync(path, line(1, "a long line before") + line(2, "two"));
    const found = await follow(4, {}, (n) => {
      if (n === 2) writeFileSync(path, line(3, "three"));
      if (n === 3) appendFileSync(path, line(4, "four"));
    });
    expect(found).to.deep.equal(["a long line before", "two", "three", "four"]);
  });

  it("reads all files when the log was rotated several times meanwhile", async () => {
    writeFileSync(path, line(0, "0"));
    const found = await follow(4, {}, (n) => {
      if (n > 1) return;
      renameSync(path, `${path}.1`);
      writeFileSync(path, line(1, "1"));
      renameSync(`${path}.1`, `${path}.2`);
      renameSync(path, `${path}.1`);
      appendFileSync(`${path}.1`, line(2, "2"));
      writeFileSync(path, line(3, "3"));
    });
    expect(found).to.deep.equal(["0", "1", "2", "3"]);
  });

  const rotationsWhileReading: [number, string[], number][] = [
    [2, ["0", "1", "2"], 0],
    [3, ["0", "1", "2", "3"], 0],
    [5, ["0", "3", "4", "5"], 2],
  ];
  for (const [rotations, expected, lost] of rotationsWhileReading)
    it(`reports ${lost} lost files when the log was rotated ${rotations} times during one line`, async () => {
      let files = 0;
      const abort = new AbortController();
      const found: string[] = [];
      writeFileSync(path, line(0, "0"));
      const options = all({ follow: true, signal: abort.signal, onLost: (count) => (files += count) });
      for await (const { data } of eachLine(path, options)) {
        found.push(Buffer.from(data).toString());
        for (let n = 1; found.length === 1 && n <= rotations; n++) {
          await rotate({ path, files: 3, reopen: async () => writeFileSync(path, line(n, String(n))) });
          // Rotations are at least a second apart, so the reader notices each of them: Node.js reads the kernel's
          // notifications before `setImmediate` calls back.
          await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 50));
        }
        if (found.length === expected.length) abort.abort();
      }
      expect(found).to.deep.equal(expected);
      expect(files).to.equal(lost);
    });

  it("continues with the new file after somebody has deleted the log, and repeats no older one", async () => {
    writeFileSync(`${path}.1`, line(1, "older"));
    writeFileSync(path, line(2, "old"));
    const found = await follow(3, {}, (n) => {
      if (n !== 2) return;
      rmSync(path);
      // The writer creates the new file later.
      setTimeout(() => writeFileSync(path, line(3, "new")), 50);
    });
    expect(found).to.deep.equal(["older", "old", "new"]);
  });
});
