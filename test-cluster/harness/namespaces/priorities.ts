// Gives the agents of test nodes what deploy/systemd/tswarm-agent.service gives them on real hosts, as far as this machine allows.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";

/** The files of cgroup v1 and v2. */
const SETTINGS = {
  "cpu/GROUP/cpu.shares": 10_240,
  "blkio/GROUP/blkio.bfq.weight": 1_000,
  "GROUP/cpu.weight": 1_000,
  "GROUP/io.weight": 1_000,
  "GROUP/memory.low": 512 << 20,
};

const tryToWrite = (path: string, value: number): void =>
  attempt(() => writeFileSync(path, `${value}`, { flag: "r+" }));

/** Prefers a control group to its siblings. */
export const preferCgroup = (group: string): void => {
  for (const [file, value] of Object.entries(SETTINGS))
    tryToWrite(join("/sys/fs/cgroup", file.replace("GROUP", group)), value);
};

/** This needs CAP_SYS_RESOURCE. */
export const spareFromOomKiller = (pid: number): void => tryToWrite(`/proc/${pid}/oom_score_adj`, -500);
