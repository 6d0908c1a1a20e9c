import { fstatSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { closeFd } from "#base/linux/descriptors.ts";
import { isAlive, type ProcessId, SIGKILL, sendSignal } from "#base/linux/pidfd.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { handOver, listenerName, type Sockets, takeOver } from "#node-agent/network/dns/handover.ts";
import { createKeeper, type Keeper, keeperCommand } from "#node-agent/network/dns/keeper.ts";

describe("sockets between two agents", () => {
  const sockets: Sockets = new Map();
  let ns: ScratchNetns;
  let dir: string;
  let path: string;
  let keeper: Keeper;

  beforeEach(() => {
    ns = scratchNetns();
    dir = mkdtempSync(join(tmpdir(), "tswarm-keeper-"));
    path = join(dir, "sockets.json");
    keeper = createKeeper(
      path,
      keeperCommand({ runDir: dir, dataDir: dir }),
      createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
    );
  });
  afterEach(async () => {
    await keeper.stop();
    for (const fd of sockets.values()) closeFd(fd);
    sockets.clear();
    ns.remove();
    rmSync(dir, { recursive: true });
  });

  const open = (name: string, port = 0): number => sockets.set(name, udpSocketIn(ns.path, "0.0.0.0", port)).get(name)!;
  const keep = (name: string, port = 0): Promise<void> => keeper.keep(name, open(name, port));
  const announced = (): { holder: ProcessId } => JSON.parse(readFileSync(path, "utf8"));
  const inodesOf = (all: Sockets) => Object.fromEntries(all.entries().map(([name, fd]) => [name, fstatSync(fd).ino]));
  const expectAllTakenOver = (): void => {
    const taken = takeOver(path);
    expect(inodesOf(taken)).to.deep.equal(inodesOf(sockets));
    for (const fd of taken.values()) closeFd(fd);
  };
  const tasks = Array.from({ length: 1_100 }, (_, i) => `task${i}`);

  it("are handed over for 1,100 containers", () => {
    for (const task of tasks) for (const name of [listenerName(task), task]) open(name);
    handOver(path, sockets);
    expectAllTakenOver();
  });

  it("are taken from a holder that names its listeners apart", () => {
    for (const name of ["task", listenerName("task")]) open(name);
    handOver(path, sockets);
    writeFileSync(path, JSON.stringify({ ...announced(), names: ["task"], listeners: [listenerName("task")] }));
    expectAllTakenOver();
  });

  it("are kept for 1,100 containers", async () => {
    await Promise.all(tasks.flatMap((task) => [keep(task), keep(listenerName(task))]));
    expectAllTakenOver();
  });

  it("free their port when they are released", async () => {
    await Promise.all([keep("stays"), keep("goes", 53)]);
    await keeper.release("goes");
    closeFd(sockets.get("goes")!);
    sockets.delete("goes");
    closeFd(udpSocketIn(ns.path, "0.0.0.0", 53));
    expectAllTakenOver();
  });

  it("need no process after the last one is released", async () => {
    await keep("only");
    expect(isAlive(announced().holder)).to.equal(true);
    await keeper.release("only");
    expect(isAlive(announced().holder)).to.equal(false);
  });

  it("get another keeper if theirs is killed", async () => {
    await keep("before");
    const { holder } = announced();
    sendSignal(holder, SIGKILL);
    await keep("meanwhile");
    while (announced().holder.pid === holder.pid) await sleep(20);
    await keep("after");
    expectAllTakenOver();
  });
});
