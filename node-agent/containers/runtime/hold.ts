// Freezes a container for a moment. A second process continues it if the agent ends or hangs, so it never stays frozen.

import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { closeFd, pipe } from "#base/linux/descriptors.ts";
import { killGroup } from "#base/linux/program.ts";
import { PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import { type CgroupLayout, freeze, isThawed, restraints, thawCommand } from "#node-agent/containers/runtime/cgroup.ts";
import type { Hold } from "#node-agent/containers/runtime/runtime.ts";

/** In the bundle, in case both processes are killed. */
const MARKER = "held";
/** A process is frozen when it has left its system call. cgroup v1 sends no notification of that. */
const FREEZE = { limitMs: 30_000, pollMs: 5 };

const GUARD = 'timeout --foreground "$1" cat; echo "$3" > "$2"';

export const holdGroup = async (layout: CgroupLayout, path: string, bundle: string, limitMs: number): Promise<Hold> => {
  writeFileSync(join(bundle, MARKER), "");
  const [readEnd, writeEnd] = pipe();
  const argv = ["sh", "-c", GUARD, "sh", String(limitMs / 1_000), ...thawCommand(layout, path)];
  const guard = spawnAndClose(argv, [readEnd, "null", "null"], PROGRAM_ENV);
  let isGuarded = true;
  void guard.exit.then(() => {
    isGuarded = false;
    closeFd(writeEnd);
  });
  const release = (staysFrozen: boolean): void => {
    if (!staysFrozen) freeze(layout, path, false);
    if (isGuarded) killGroup(guard);
    rmSync(join(bundle, MARKER), { force: true });
  };
  const isIntact = (): boolean => isGuarded && !isThawed(layout, path);
  const end = performance.now() + FREEZE.limitMs;
  const mayFreeze = freeze(layout, path, true);
  while (!restraints(layout, path).frozen) {
    if (!mayFreeze || !isIntact() || performance.now() > end) {
      release(false);
      throw new TswarmError("unavailable", "a container could not be paused");
    }
    // With cgroup v1, a process that has just joined the group can be missed.
    freeze(layout, path, true);
    await sleep(FREEZE.pollMs);
  }
  return { isIntact, release };
};

/** Continues a container that an earlier agent process has held. */
export const releaseStaleHold = (layout: CgroupLayout, path: string, bundle: string): void => {
  if (!existsSync(join(bundle, MARKER))) return;
  freeze(layout, path, false);
  rmSync(join(bundle, MARKER));
};
