import {
  appendFileSync,
  closeSync,
  fstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  watch,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { pauseMs, type RotateOptions, rotate, startLogRotation } from "./rotate.ts";

describe("log rotation", () => {
  let dir: string;
  let path: string;
  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-rotate-");
    path = join(dir, "log");
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));
  const contents = () =>
    Object.fromEntries(readdirSync(dir).map((name) => [name, readFileSync(join(dir, name), "utf8")]));

  it("replaces the oldest file when there are enough files", async () => {
    for (const text of ["a", "b", "c", "d"]) {
      writeFileSync(path, text);
      await rotate({ path, files: 3, reopen: async () => {} });
    }
    expect(contents()).to.deep.equal({ "log.1": "d", "log.2": "c" });
  });

  it("keeps no old file if there may be only one", async () => {
    writeFileSync(path, "a");
    await rotate({ path, files: 1, reopen: async () => writeFileSync(path, "b") });
    expect(contents()).to.deep.equal({ log: "b" });
  });

  const start = (options: Omit<RotateOptions, "path" | "maxBytes" | "isOpen"> & Partial<RotateOptions>) =>
    startLogRotation({ path, maxBytes: 50, isOpen: () => true, ...options });

  it("rotates a log that is too large at the start, and then watches the new file", async () => {
    writeFileSync(path, "x".repeat(100));
    let reopened = 0;
    const rotated = Promise.withResolvers<void>();
    const reopen = async () => {
      writeFileSync(path, "");
      if (++reopened === 2) rotated.resolve();
    };
    const rotation = start({ files: 3, reopen, onError: rotated.reject });
    /** It is renamed meanwhile. */
    const isEmpty = (): boolean => statSync(path, { throwIfNoEntry: false })?.size === 0;
    const watcher = watch(dir, () => {
      if (reopened === 1 && isEmpty()) setImmediate(() => appendFileSync(path, "y".repeat(60)));
    });
    try {
      await rotated.promise;
    } finally {
      rotation.close();
      watcher.close();
    }
    const files = contents();
    expect(files["log.2"]).to.equal("x".repeat(100));
    expect(files["log.1"]).to.match(/^y{60,}$/);
  });

  it("rotates a log that became too large before the watch began", async () => {
    writeFileSync(path, "");
    const rotated = Promise.withResolvers<void>();
    let isFirst = true;
    // It is called after the size was read.
    const isOpen = () => {
      if (isFirst) appendFileSync(path, "x".repeat(100));
      isFirst = false;
      return true;
    };
    const reopen = async () => {
      writeFileSync(path, "");
      rotated.resolve();
    };
    const rotation = start({ files: 2, reopen, isOpen, onError: rotated.reject });
    try {
      await rotated.promise;
    } finally {
      rotation.close();
    }
    expect(contents()).to.deep.equal({ log: "", "log.1": "x".repeat(100) });
  });

  /** A writer like conmon: it writes to the same file, wherever that is, until it is told to create a new one. */
  const openWriter = () => {
    const reopened = Promise.withResolvers<void>();
    let fd = openSync(path, "a");
    return {
      reopened: reopened.promise,
      write: (text: string) => writeSync(fd, text),
      isOpen: ({ ino }: Stats) => fstatSync(fd).ino === ino,
      reopen: async () => {
        closeSync(fd);
        fd = openSync(`${path}.tmp`, "w");
        renameSync(`${path}.tmp`, path);
        reopened.resolve();
      },
      close: () => closeSync(fd),
    };
  };
  const replacements: [string, () => void, Record<string, string>][] = [
    ["deleted", () => rmSync(path), { "log.1": "older" }],
    ["moved away", () => renameSync(path, `${path}-yesterday`), { "log-yesterday": "old", "log.1": "older" }],
    [
      "replaced by an edited copy",
      () => {
        writeFileSync(`${path}-edited`, "edited");
        renameSync(`${path}-edited`, path);
      },
      { "log.1": "edited", "log.2": "older" },
    ],
  ];
  for (const [what, replace, rest] of replacements)
    for (const when of ["before the start", "later"])
      it(`makes the writer open a new log when the old one was ${what} ${when}`, async () => {
        writeFileSync(`${path}.1`, "older");
        const writer = openWriter();
        writer.write("old");
        if (when === "before the start") replace();
        const rotation = start({ ...writer, files: 3, onError: (error) => expect.fail(String(error)) });
        // Let the first check pass.
        if (when === "later") await new Promise((resolve) => setTimeout(resolve, 50));
        if (when === "later") replace();
        await writer.reopened;
        rotation.close();
        writer.write("new");
        writer.close();
        expect(contents()).to.deep.equal({ ...rest, log: "new" });
      });

  it("keeps fewer files if they are much larger than their limit", async () => {
    writeFileSync(`${path}.1`, "a".repeat(60));
    writeFileSync(path, "b".repeat(120));
    const asked = Promise.withResolvers<void>();
    const rotation = start({ files: 3, reopen: async () => asked.resolve(), onError: asked.reject });
    await asked.promise;
    await rotation.finish();
    expect(contents()).to.deep.equal({ log: "", "log.1": "b".repeat(120) });
  });

  it("checks before the fastest writer can reach twice the limit, and rarely if there is much room", () => {
    const limits = { maxBytes: 10e6, files: 3 };
    expect(pauseMs(limits, 9e6, 0)).to.equal(31);
    expect(pauseMs(limits, 0, 500e3)).to.be.closeTo(20, 0.1);
    expect(pauseMs({ maxBytes: 1e9, files: 3 }, 0, 1)).to.equal(1_000);
  });

  it("does not ask for a new log when its folder is gone, because conmon would end", async () => {
    let reopened = 0;
    const reopen = async () => void reopened++;
    const rotation = start({ path: join(dir, "gone/log"), files: 2, reopen, onError: () => {} });
    await new Promise((resolve) => setTimeout(resolve, 50));
    rotation.close();
    expect(reopened).to.equal(0);
  });

  it("leaves a file at the path if the writer ends during a rotation", async () => {
    writeFileSync(path, "x".repeat(60));
    const asked = Promise.withResolvers<void>();
    const rotation = start({ files: 2, reopen: async () => asked.resolve(), onError: asked.reject });
    await asked.promise;
    await rotation.finish();
    expect(contents()).to.deep.equal({ log: "", "log.1": "x".repeat(60) });
  });

  it("checks again after the first check has failed", async () => {
    const folder = join(dir, "task");
    writeFileSync(folder, "not a directory yet");
    const rotated = Promise.withResolvers<void>();
    const onError = () => {
      rmSync(folder);
      mkdirSync(folder);
      writeFileSync(join(folder, "log"), "x".repeat(60));
    };
    const reopen = async () => rotated.resolve();
    const rotation = start({ path: join(folder, "log"), files: 2, reopen, onError });
    await rotated.promise;
    rotation.close();
    expect(readdirSync(folder)).to.deep.equal(["log.1"]);
  });

  it("reports an error when the writer can't reopen the log", async () => {
    writeFileSync(path, "x".repeat(60));
    const failed = Promise.withResolvers<unknown>();
    const reopen = () => Promise.reject(new Error("no writer"));
    const rotation = start({ files: 2, reopen, onError: failed.resolve });
    expect(String(await failed.promise)).to.include("no writer");
    rotation.close();
  });
});
