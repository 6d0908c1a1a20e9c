// The codes of the reasons of events. An event about the error of a task has the code of that error instead.

import { declareCodes } from "#base/coded-text.ts";

export const EVENT_REASONS = {
  completed: "exit code 0",
  healthy: "healthy",
  unhealthy: "unhealthy",
  oom_kill: "the kernel has killed a process for lack of memory ({count} so far)",
  run_active: "the previous run had not ended",
  run_waited: "the run was still waiting for {waitsFor}",
  no_leader: "the managers had no leader at that time",
  update_failed: "the update has failed",
  /** Its arguments are the values of some settings, named like Docker's attributes: "image.old" and "image.new". */
  changed: "settings were changed",
} as const;

export const { coded: eventReason } = declareCodes(EVENT_REASONS);
