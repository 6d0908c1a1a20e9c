// A component of the agent that keeps the node's reserve, and fails while the control groups of this host leave no room for another
// container. Then the node is degraded and gets no new tasks, which would all fail.
import { readFileSync } from "node:fs";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Component } from "#base/supervisor.ts";
import { detectCgroups, exhaustedLimit } from "./cgroup.ts";

const PERIOD_MS = 5_000;

/** The group of this process, in which conmon and crun run too. See cgroups(7). */
const ownGroup = (): string => /^(?:0:|\d+:pids):(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "/";

/** @param cgroupParent the parent group of the containers, such as "tswarm" */
export const watchLimits =
  (cgroupParent: string, clock: Clock, keepReserve: () => void, layout = detectCgroups()): Component =>
  async (signal) => {
    const own = ownGroup();
    for (const sleep = sleepWith(clock); !signal.aborted; await sleep(PERIOD_MS, signal)) {
      // The agent must not limit itself.
      if (!`${own}/`.startsWith(`/${cgroupParent}/`)) keepReserve();
      const reason = exhaustedLimit(layout, `/${cgroupParent}`) || exhaustedLimit(layout, own);
      if (reason !== "") throw new TswarmError("exhausted", reason);
    }
  };
