// The lower bound for starting containers on this machine: `crun run` alone, without images, networks, logs and a
// cluster. The containers have the same configuration as those of tasks, and a network namespace of their own.
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { hostFacts } from "#node-agent/containers/runtime/host-facts.ts";
import { ociConfig } from "#node-agent/containers/runtime/oci/bundle.ts";
import { idleContainer } from "#node-agent/containers/runtime/testing/idle-container.ts";
import { makeRootfs } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { removeCgroup } from "#test-cluster/harness/namespaces/system.ts";
import { cpuSecondsOf, createCpuGroup } from "./cpu-time.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/tswarm-private-mounts");
/** As many as the agents of the cluster create at the same time would only compete for the cores. */
const AT_ONCE = 4;
const BATCH = 100;
/** The control group of the containers, and of the processes that start them. */
const GROUP = "tswarm-crun";

export type CrunTimes = {
  /** Seconds until all containers run, or have ended. */
  readonly s: number;
  /** Seconds of CPU time. */
  readonly cpu: number;
};

/** Starts `count` containers and removes them. Returns the times until all run. */
export const startWithCrun = (count: number): Promise<CrunTimes> => withCrun(count, AT_ONCE, ["sleep", "infinity"]);

/** Runs `true` in `count` containers, `atOnce` at the same time. Returns the times until all have ended. */
export const runWithCrun = (count: number, atOnce: number): Promise<CrunTimes> => withCrun(count, atOnce, ["true"]);

const withCrun = async (count: number, atOnce: number, args: string[]): Promise<CrunTimes> => {
  const endsByItself = args[0] === "true";
  const group = createCpuGroup(`${GROUP}/launcher`);
  const dir = mkdtempSync(join(tmpdir(), "tswarm-crun-"));
  const crun = `crun --root=${join(dir, "state")}`;
  // The containers inherit the streams, so nobody may wait for the end of a pipe.
  const errors = join(dir, "errors");
  const run = (script: string): void => {
    const { status } = spawnSync(LAUNCHER, ["sh", "-c", `{ echo $$ >${group}; ${script}; } 2>${errors}`], {
      stdio: "ignore",
    });
    if (status !== 0) throw new Error(`crun failed: ${readFileSync(errors, "utf8").slice(0, 500)}`);
  };
  // Each call of the launcher has room for about 250 containers in its small tmpfs.
  const forEach = (command: string): void => {
    for (let first = 1; first <= count; first += BATCH)
      run(`seq ${first} ${Math.min(count, first + BATCH - 1)} | xargs -P ${atOnce} -I{} ${crun} ${command}`);
  };
  const rootfs = makeRootfs(join(dir, "rootfs"));
  for (let i = 1; i <= count; i++) {
    const user = { uid: 0, gid: 0, additionalGids: [], home: "/" };
    const config = ociConfig(idleContainer(`bench-${i}`, rootfs), user, hostFacts(GROUP));
    const namespaces = config.linux.namespaces.filter(({ type }) => type !== "network");
    config.linux.namespaces = [...namespaces, { type: "network" }];
    config.process.args = args;
    mkdirSync(join(dir, `${i}`));
    writeFileSync(join(dir, `${i}/config.json`), JSON.stringify(config));
  }
  try {
    const [at, cpuBefore] = [performance.now(), cpuSecondsOf(GROUP)];
    forEach(`run ${endsByItself ? "" : "--detach"} --bundle=${dir}/{} bench-{}`);
    return { s: (performance.now() - at) / 1000, cpu: cpuSecondsOf(GROUP) - cpuBefore };
  } finally {
    if (!endsByItself) forEach("delete --force bench-{}");
    await removeCgroup(GROUP);
    rmSync(dir, { recursive: true, force: true });
  }
};
