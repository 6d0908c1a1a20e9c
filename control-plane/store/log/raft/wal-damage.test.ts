// Damages a log of three segments at every byte: truncates it there, or flips one bit. The expected outcome is computed
// from the recorded writes, independently of the code under test:
//   kept     all records are read
//   torn     the end of the last segment is cut off, and a copy is kept
//   refused  the member lost synced data, so it must not start
import path from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { type MemoryDisk, memoryDisk } from "#control-plane/store/log/raft/testing/memory-disk.ts";
import { entryRecords, openWal, type Wal, type WalOptions } from "#control-plane/store/log/raft/wal.ts";
import { readWal, type WalContents } from "#control-plane/store/log/raft/wal-read.ts";
import type { Entry, HardState } from "#control-plane/store/log/raft-algorithm/types.ts";

const DIR = "/wal";
const SEGMENT = 480;

const entry = (index: number, term: number, size = 20): Entry => ({
  term,
  index,
  type: "normal",
  data: Buffer.alloc(size, index),
});

/** A frame in a file: it begins at `at`, its data ends at `data`, and padding follows up to `end`. */
type Written = { at: number; data: number; end: number; entries: Entry[]; hardState: HardState | null };
type Segment = { name: string; frames: Written[] };
type Outcome =
  | { is: "refused" }
  /** `frames`: the number of frames of the last segment that are read. */
  | { is: "kept" | "torn"; frames: number };

const walOptions = (disk: MemoryDisk, life: number): WalOptions => ({
  dir: DIR,
  disk,
  segmentBytes: SEGMENT,
  logger: silentLogger,
  keys: testKeys(life),
});

/** Splits one write into its frames, which begin with their length and are padded to 16 bytes (see wal-frame.ts). */
const framesIn = (at: number, bytes: Buffer): Written[] => {
  const frames: Written[] = [];
  for (let from = 0; from < bytes.length;) {
    const data = from + 16 + bytes.readUInt32LE(from) + 1;
    const end = Math.ceil(data / 16) * 16;
    frames.push({ at: at + from, data: at + data, end: at + end, entries: [], hardState: null });
    from = end;
  }
  return frames;
};

/** Writes a log and syncs every batch. Records which frame holds which entries and hard state. */
const writeLog = async (): Promise<{ disk: MemoryDisk; segments: Segment[] }> => {
  const disk = memoryDisk();
  const segments: Segment[] = [];
  let seen = 0;
  let newest: HardState | null = null;
  const note = (entries: Entry[], hardState: HardState | null): void => {
    for (const { file, at, bytes } of disk.written.slice(seen)) {
      const frames = framesIn(at, bytes);
      const last = frames.at(-1)!;
      if (at === 0) {
        // The first write to a segment repeats the last written hard state. At that time the file has a temporary name.
        last.hardState = newest;
        segments.push({ name: "", frames });
        continue;
      }
      expect(file).to.match(/\.wal$/);
      segments.at(-1)!.frames.push(...frames);
      last.entries = entries;
      last.hardState = hardState;
    }
    seen = disk.written.length;
    newest = hardState ?? newest;
  };
  let wal: Wal;
  ({ wal } = await openWal(walOptions(disk, 1), { raftId: 3, clusterId: "c" }));
  note([], null);
  const put = async (entries: Entry[], hardState: HardState | null) => {
    wal.append(entryRecords(entries));
    if (hardState !== null) wal.append([{ kind: "hard-state", hardState }]);
    await wal.sync();
    note(entries, hardState);
  };
  for (let i = 1; segments.length < 3 || segments[2]!.frames.length < 5; i++) {
    const term = i < 6 ? 1 : 2;
    const size = i % 4 === 0 ? 150 : 20;
    await put([entry(i, term, size)], i % 2 === 0 ? { term, vote: 1, commit: i - 1 } : null);
    // Entry 7 is replaced by that of another leader. After entry 10 the log is closed and opened again.
    if (i === 7) await put([entry(7, 3), entry(8, 3)], { term: 3, vote: 2, commit: 6 });
    if (i === 7) i = 8;
    if (i === 10) {
      await wal.close();
      ({ wal } = await openWal(walOptions(disk, 2), null));
    }
  }
  await wal.close();
  disk.list(DIR).forEach((name, i) => {
    if (name.endsWith(".tmp")) disk.remove(path.join(DIR, name));
    else segments[i]!.name = name;
  });
  return { disk, segments };
};

/** The expected contents of a log with `framesOfLast` frames in its last segment. */
const contentsOf = (segments: readonly Segment[], framesOfLast: number): Pick<WalContents, "entries" | "hardState"> => {
  let entries: Entry[] = [];
  let hardState: HardState | null = null;
  for (const [i, { frames }] of segments.entries())
    for (const frame of i === segments.length - 1 ? frames.slice(0, framesOfLast) : frames) {
      for (const e of frame.entries) entries = [...entries.filter((other) => other.index < e.index), e];
      hardState = frame.hardState ?? hardState;
    }
  return { entries, hardState };
};
/** Converts contents to text, because deep comparison is too slow for many thousand checks. */
const textOf = ({ entries, hardState }: Pick<WalContents, "entries" | "hardState">): string =>
  [
    ...entries.map((e) => `${e.term}/${e.index} ${Buffer.from(e.data).toString("hex")}`),
    JSON.stringify(hardState),
  ].join("\n");

const afterCut = (segments: readonly Segment[], segment: number, length: number): Outcome => {
  const { frames } = segments[segment]!;
  const whole = frames.filter((frame) => frame.data <= length).length;
  if (segment < segments.length - 1)
    return length >= frames.at(-1)!.end ? { is: "kept", frames: 0 } : { is: "refused" };
  if (whole === 0) return { is: "refused" };
  const inside = frames.some((frame) => frame.at < length && length < frame.data);
  return { is: inside ? "torn" : "kept", frames: whole };
};

const afterFlip = (segments: readonly Segment[], segment: number, at: number): Outcome => {
  const { frames } = segments[segment]!;
  if (frames.some((frame) => frame.at <= at && at < frame.data)) return { is: "refused" };
  // Changes to the padding between records have no effect. After the last record they look like a torn write.
  const isLast = segment === segments.length - 1;
  return { is: isLast && at >= frames.at(-1)!.end ? "torn" : "kept", frames: frames.length };
};

describe("write-ahead log, damaged", () => {
  let log: Awaited<ReturnType<typeof writeLog>>;
  let files: ReadonlyMap<string, Buffer>;
  /** Cached expected contents by the number of frames in the last segment. */
  const texts: string[] = [];
  before(async () => {
    log = await writeLog();
    files = log.disk.files();
  });
  const damaged = (segment: number, bytes: Buffer): MemoryDisk =>
    memoryDisk(new Map(files).set(path.join(DIR, log.segments[segment]!.name), bytes));
  const bytesOf = (segment: number): Buffer => files.get(path.join(DIR, log.segments[segment]!.name))!;

  const check = (disk: MemoryDisk, segment: number, expected: Outcome, what: string): void => {
    let contents: WalContents;
    try {
      contents = readWal(disk, DIR, silentLogger, "repair", testKeys());
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      expect(error.message, what).to.contain("is damaged at byte");
      expect("refused", what).to.equal(expected.is);
      return;
    }
    const copy = disk.list(DIR).find((name) => name.endsWith(".torn"));
    const is = copy === undefined ? "kept" : "torn";
    expect(is, what).to.equal(expected.is);
    if (expected.is === "refused") return;
    const frames = segment === 2 ? expected.frames : log.segments[2]!.frames.length;
    texts[frames] ??= textOf(contentsOf(log.segments, frames));
    expect(textOf(contents), what).to.equal(texts[frames]);
  };

  it("starts from three segments with a hard state, a replaced entry and a restart", () => {
    expect(log.segments).to.have.length(3);
    expect(log.segments.map((s) => s.name).every((name) => name.endsWith(".wal"))).to.equal(true);
    check(memoryDisk(files), 2, { is: "kept", frames: log.segments[2]!.frames.length }, "undamaged");
    expect(contentsOf(log.segments, 99).entries.some((e) => e.term === 3)).to.equal(true);
  });

  it("has the expected outcome when truncated at any byte", () => {
    const seen = { kept: 0, torn: 0, refused: 0 };
    for (const segment of [0, 1, 2])
      for (let length = 0; length < bytesOf(segment).length; length++) {
        const expected = afterCut(log.segments, segment, length);
        seen[expected.is]++;
        check(
          damaged(segment, bytesOf(segment).subarray(0, length)),
          segment,
          expected,
          `segment ${segment} cut at ${length}`,
        );
      }
    expect(Math.min(...Object.values(seen))).to.be.greaterThan(30);
  });

  it("keeps the complete records when the last segment is zero from any byte on, as after lost writes", () => {
    const bytes = bytesOf(2);
    const { frames } = log.segments[2]!;
    for (let from = 0; from < bytes.length; from++) {
      const zeroed = Buffer.from(bytes).fill(0, from);
      // Bytes that were zero before are not lost.
      const lost = bytes.findIndex((byte, i) => byte !== zeroed[i]);
      const whole = lost < 0 ? frames : frames.filter((frame) => frame.data <= lost);
      const begun = frames[whole.length];
      const trace = begun !== undefined && zeroed.subarray(begun.at).some((byte) => byte !== 0);
      const expected: Outcome =
        whole.length === 0 ? { is: "refused" } : { is: trace ? "torn" : "kept", frames: whole.length };
      check(damaged(2, zeroed), 2, expected, `zeros from ${from}`);
    }
  });

  it("has the expected outcome with any bit flipped", () => {
    const seen = { kept: 0, torn: 0, refused: 0 };
    for (const segment of [0, 1, 2]) {
      const bytes = bytesOf(segment);
      const step = 8 / repetitions(8);
      for (let at = 0; at < bytes.length; at++)
        for (let bit = at % step; bit < 8; bit += step) {
          const flipped = Buffer.from(bytes);
          flipped[at]! ^= 1 << bit;
          const expected = afterFlip(log.segments, segment, at);
          seen[expected.is]++;
          check(damaged(segment, flipped), segment, expected, `segment ${segment}, bit ${bit} of byte ${at}`);
        }
    }
    expect(Math.min(...Object.values(seen))).to.be.greaterThan(30);
  });

  it("appends after the remaining records when truncated, without the lost ones reappearing", async () => {
    const last = bytesOf(2);
    for (let length = 0; length < last.length; length += 7) {
      const expected = afterCut(log.segments, 2, length);
      if (expected.is === "refused") continue;
      const disk = damaged(2, last.subarray(0, length));
      const { wal, contents } = await openWal(walOptions(disk, 3), null);
      const next = entry((contents.entries.at(-1)?.index ?? 0) + 1, 9);
      wal.append(entryRecords([next]));
      await wal.sync();
      await wal.close();
      const again = readWal(disk, DIR, silentLogger, "look", testKeys());
      expect(again.entries, `cut at ${length}`).to.deep.equal([...contents.entries, next]);
    }
  });

  it("drops an unsynced write completely when any combination of its sectors is lost", async () => {
    for (const size of [100, 900, 1700]) {
      const disk = memoryDisk(files);
      const { wal, contents } = await openWal({ ...walOptions(disk, 3), segmentBytes: 1 << 16 }, null);
      const firstIndex = contents.entries.at(-1)!.index + 1;
      wal.append(entryRecords([entry(firstIndex, 9, size), entry(firstIndex + 1, 9, 30)]));
      await wal.sync();
      await wal.close();
      const { file, at, bytes, before } = disk.written.at(-1)!;
      const sectors: [number, number][] = [];
      for (let from = at; from < at + bytes.length;) {
        const to = Math.min((Math.floor(from / 512) + 1) * 512, at + bytes.length);
        sectors.push([from, to]);
        from = to;
      }
      for (let lost = 0; lost < 2 ** sectors.length; lost++) {
        const torn = Buffer.from(disk.read(file));
        sectors.forEach(([from, to], i) => {
          if ((lost >> i) & 1) before.copy(torn, from, from - at, to - at);
        });
        const read = readWal(memoryDisk(new Map(disk.files()).set(file, torn)), DIR, silentLogger, "look", testKeys());
        expect(read.entries.length, `sectors ${lost.toString(2)} of ${size} bytes lost`).to.equal(
          contents.entries.length + (lost === 0 ? 2 : 0),
        );
      }
    }
  });
});
