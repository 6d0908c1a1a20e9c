import { spawnSync } from "node:child_process";
import { getEventListeners, once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Cli, NodeLocal, Quorum } from "#tsctl/cli.ts";
import { processCli } from "#tsctl/process.ts";
import { run } from "#tsctl/run.ts";

describe("files that can't be opened", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "files-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  /** Runs a command with real files and a cluster that accepts all requests. Returns what it wrote to stderr. */
  const errorOf = async (...line: string[]): Promise<string> => {
    let err = "";
    let code = 0;
    const real = processCli(dir, () => ({}));
    const local = {
      loadImage: async (pieces: AsyncIterable<unknown>) => {
        for await (const _ of pieces);
        return { loaded: [] };
      },
    } as unknown as NodeLocal;
    const quorum = {
      async *backup() {
        yield { data: Buffer.from("x") };
      },
    } as unknown as Quorum;
    const cli: Cli = {
      ...real,
      err: { ...real.err, write: (text) => void (err += text) },
      local: async () => local,
      quorum: async () => quorum,
      exit: (given) => {
        code = given;
      },
    };
    await run(line, () => cli);
    expect(code).to.equal(1);
    return err;
  };

  for (const [line, does] of [
    ["image load -i", "read"],
    ["cluster backup --verify", "read"],
    ["cluster restore", "read"],
    ["cluster backup", "write"],
  ] as const)
    it(`${line}: the error names the file and the reason`, async () => {
      const path = join(dir, "nope/x");
      expect(await errorOf(...line.split(" "), path)).to.equal(
        `tsctl: can't ${does} ${path}: no such file or directory. Specify another file.\n`,
      );
    });

  it("directories are refused, and errors name the flag with the file", async () => {
    expect(await errorOf("cluster", "backup", "--verify", dir)).to.contain(`can't read ${dir}: it is a directory`);
    expect(await errorOf("service", "create", "--env-file", `${dir}/nope`, "i")).to.equal(
      `tsctl: --env-file: can't read ${dir}/nope: no such file or directory. Specify another file.\n`,
    );
    for (const command of ["create", "rotate"])
      expect(await errorOf("secret", command, "key", dir)).to.equal(
        `tsctl: FILE: can't read ${dir}: it is a directory. Specify another file.\n`,
      );
    expect(await errorOf("stack", "deploy", "-c", `${dir}/nope`, "s")).to.match(
      /can't read the stack file .*nope: no such file/,
    );
  });
});

describe("bin/tsctl of a new clone", () => {
  it("says that it must be built", () => {
    const dir = mkdtempSync(join(tmpdir(), "clone-"));
    try {
      cpSync("bin/tsctl", join(dir, "bin/tsctl"));
      const { stderr, status } = spawnSync(join(dir, "bin/tsctl"), ["node", "ls"], { encoding: "utf8" });
      expect([stderr, status]).to.deep.equal(["tsctl: it is not built yet. Run `make build` first.\n", 1]);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});

describe("processCli", () => {
  it("leaves nothing behind on the signal of a sleep, because the dashboard sleeps for days with the same one", async () => {
    const { signal } = new AbortController();
    await processCli("/", () => ({})).sleep(1, signal);
    expect(getEventListeners(signal, "abort")).to.have.length(0);
  });

  it("treats SIGTERM, which `timeout` and cancelled CI jobs send, like Ctrl-C", async () => {
    const signals = ["SIGINT", "SIGTERM"] as const;
    const before = signals.map((name) => process.listeners(name));
    const interrupt = processCli(".", () => ({})).interrupt();
    try {
      const aborted = once(interrupt, "abort");
      process.kill(process.pid, "SIGTERM");
      await aborted;
      expect(interrupt.reason).to.equal("SIGTERM");
    } finally {
      for (const [i, name] of signals.entries())
        for (const listener of process.listeners(name)) if (!before[i]!.includes(listener)) process.off(name, listener);
    }
  });
});

describe("the configuration file", () => {
  it("is readable only by its owner, even if the file already existed", () => {
    const dir = mkdtempSync(join(tmpdir(), "config-"));
    const path = join(dir, "config.json");
    const { TSWARM_CONFIG } = process.env;
    try {
      process.env.TSWARM_CONFIG = path;
      writeFileSync(path, "{}", { mode: 0o644 });
      processCli(dir, () => ({})).contexts.saveConfig({ contexts: {} });
      expect(statSync(path).mode & 0o777).to.equal(0o600);
    } finally {
      if (TSWARM_CONFIG === undefined) delete process.env.TSWARM_CONFIG;
      else process.env.TSWARM_CONFIG = TSWARM_CONFIG;
      rmSync(dir, { recursive: true });
    }
  });

  it("gets a format, and is refused if it has a later one", () => {
    const dir = mkdtempSync(join(tmpdir(), "config-"));
    const path = join(dir, "config.json");
    const { TSWARM_CONFIG } = process.env;
    try {
      process.env.TSWARM_CONFIG = path;
      const { contexts } = processCli(dir, () => ({}));
      contexts.saveConfig({ contexts: {} });
      expect(readFileSync(path, "utf8")).to.match(/"format": \d+/);
      writeFileSync(path, '{"format": 99}');
      expect(() => contexts.config()).to.throw(`${path}: it has format 99`);
    } finally {
      if (TSWARM_CONFIG === undefined) delete process.env.TSWARM_CONFIG;
      else process.env.TSWARM_CONFIG = TSWARM_CONFIG;
      rmSync(dir, { recursive: true });
    }
  });
});
