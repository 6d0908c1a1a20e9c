import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { createManualClock, type ManualClock } from "#base/testing/manual-clock.ts";
import { createHooks, HOOK_LIMIT_MS, type Hooks } from "./hooks.ts";

const ADDRESS = "192.0.2.50";
const NODE = "node $(1)";

describe("the hook of floating addresses", () => {
  let dir: string;
  let clock: ManualClock;
  let hooks: Hooks;
  const write = (script: string, name = "move it", mode = 0o755): string => {
    writeFileSync(join(dir, name), `#!/bin/sh\ncd ${dir}\n${script}\n`, { mode });
    return join(dir, name);
  };
  const lines = (): string[] => readTextIfExists(join(dir, "log"))?.split("\n").slice(0, -1) ?? [];
  const error = (): string => hooks.errors()[ADDRESS] ?? "";
  /** @param stepMs passes on the hook's clock between two looks */
  const until = async (isDone: () => boolean, stepMs = 0): Promise<void> => {
    for (let i = 0; i < 2_000 && !isDone(); i++) await clock.pass(stepMs).then(() => sleep(10));
    expect(isDone(), String(isDone)).to.equal(true);
  };
  const HANG = "echo waiting for the API; sleep 600 & echo $! >>log; wait";
  const isRunning = (pid: string): boolean =>
    existsSync(`/proc/${pid}`) && !/\) Z/.test(readTextIfExists(`/proc/${pid}/stat`) ?? ") Z");

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-hook-"));
    clock = createManualClock();
    hooks = createHooks({ clock, logger, hostname: () => NODE, onChange: () => {} });
  });
  afterEach(() => {
    hooks.follow(undefined, []);
    rmSync(dir, { recursive: true });
  });

  it("gets the address and the node as text, and runs again when a former holder's run must have ended", async () => {
    const program = write('echo "$1|$2|$TSWARM_FLOATING_ADDRESS|$TSWARM_NODE" >>log');
    hooks.follow(program, [ADDRESS]);
    hooks.follow(program, [ADDRESS]);
    await until(() => lines().length === 1);
    expect(readFileSync(join(dir, "log"), "utf8")).to.equal(`${ADDRESS}|${NODE}|${ADDRESS}|${NODE}\n`);
    const began = clock.monotonic();
    await until(() => lines().length === 2, 1_000);
    expect(clock.monotonic() - began).to.be.above(HOOK_LIMIT_MS);
  });

  it("reports the end of its output, and is repeated until it succeeds", async () => {
    hooks.follow(write("[ ! -e allowed ] || exit 0; seq 100000; echo forbidden >&2; exit 3"), [ADDRESS]);
    await until(() => error() !== "");
    expect(error()).to.match(/move it: exit code 3: .{400,700}; 100000; forbidden$/);
    write("", "allowed");
    await until(() => error() === "", 500);
  });

  it("reports a program that is missing or not executable, until it is replaced", async () => {
    hooks.follow(join(dir, "missing"), [ADDRESS]);
    await until(() => error().includes("does not exist"));
    hooks.follow(write("", "text", 0o644), [ADDRESS]);
    await until(() => error().includes("EACCES"));
    hooks.follow(write("echo moved >>log"), [ADDRESS]);
    await until(() => lines().length === 1);
    expect(hooks.errors()).to.deep.equal({});
  });

  it("is killed with its children at the time limit", async () => {
    hooks.follow(write(HANG), [ADDRESS]);
    await until(() => lines().length === 1);
    await clock.pass(HOOK_LIMIT_MS);
    await until(() => error().endsWith("no result within 60 s: waiting for the API") && !isRunning(lines()[0]!));
  });

  it("is killed with its children when the address is lost", async () => {
    const program = write(HANG);
    hooks.follow(program, [ADDRESS]);
    await until(() => lines().length === 1);
    hooks.follow(program, []);
    await until(() => !isRunning(lines()[0]!));
    expect(hooks.errors()).to.deep.equal({});
  });
});
