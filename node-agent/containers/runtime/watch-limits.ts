// A component of the agent that fails while the control groups of this host leave no room for another container. Then the
// node is degraded and gets no new tasks, which would all fail.
import { readFileSync } from "node:fs";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Component } from "#base/supervisor.ts";
import { detectCgroups, exhaustedLimit } from "./cgroup.ts";

const PERIOD_MS = 5_000;

/** The group of this process, in which conmon and crun run too. See cgroups(7). */
const ownGroup = (): string => /^(?:0:|\d+:pids):(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "/";

/** @param cgroupParent the parent group of the containers, such as "tswarm" */
export const watchLimits =
  (cgroupParent: string, clock: Clock, layout = detectCgroups()): Component =>
  (signal) =>
    new Promise((resolve, reject) => {
      let cancel = (): void => {};
      const own = ownGroup();
      const check = (): void => {
        const reason = exhaustedLimit(layout, `/${cgroupParent}`) || exhaustedLimit(layout, own);
        if (reason === "") cancel = clock.after(PERIOD_MS, check);
        else reject(new TswarmError("exhausted", reason));
      };
      signal.addEventListener("abort", () => {
        cancel();
        resolve();
      });
      check();
    });
