// Formats the progress of services as Docker does: a line for the service and a bar for each slot. A terminal shows
// updates in place. Other outputs get a line for each change.
import { RolloutPhase, type ServiceRollout, type SlotRollout } from "#proto/gen/control.ts";
import { TaskState } from "#proto/gen/types.ts";
import type { Output } from "#tsctl/cli.ts";
import { paintState } from "#tsctl/output/colours.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { enumName } from "#tsctl/output/plain.ts";

/** A service with more slots is shown by the overall line only. */
const MAX_SLOTS = 20;
const BAR_WIDTH = 50;
const STATES = ["new", "pending", "assigned", "accepted", "preparing", "ready", "starting", "running"];

const bar = (state: string): string => {
  const step = STATES.indexOf(state) + 1;
  if (step === 0) return "";
  const filled = Math.floor((BAR_WIDTH * step) / STATES.length);
  return `[${`${"=".repeat(filled - 1)}>`.padEnd(BAR_WIDTH)}]`;
};

const slotLine = (slot: SlotRollout | undefined, index: number, count: number): string => {
  const label = `${String(index + 1).padStart(String(count).length)}/${count}:`;
  if (slot === undefined) return label;
  const state = slot.outdated ? "old version running" : enumName(TaskState, slot.state);
  // The error may be that of the previous task.
  const detail = escapeLine([slot.progress, slot.error].filter(Boolean).join("; ")) || bar(state);
  return `${label} ${state.padEnd(9)} ${detail}`.trimEnd();
};

/** Such as "2 out of 4 tasks", or "1 out of 4 tasks, 3 run the old version" during an update. */
const countText = ({ desired, updated, completed, outdated = 0 }: ServiceRollout): string => {
  const count = `${updated + completed} out of ${desired} tasks`;
  if (outdated === 0) return count;
  return `${count}, ${outdated} ${outdated === 1 ? "runs" : "run"} the old version`;
};

/** Whether all replicas run the new spec, but the monitor time of some has not passed. */
export const isVerifying = ({ desired, updated, completed, stableInMs }: ServiceRollout): boolean =>
  updated + completed === desired && stableInMs > 0;

/** The line for a service if several are followed. */
export const summaryLine = (name: string, rollout: ServiceRollout, note: string): string =>
  `${name}: ${countText(rollout)}${note === "" ? "" : `, ${note}`}`;

/** What holds the rollout up, unless the line of a slot or canary says it. Errors of tasks come first in `reasons`. */
const waitLines = ({ phase, isCanary, reasons, slots }: ServiceRollout): string[] => {
  if (phase !== RolloutPhase.ROLLOUT_WORKING || isCanary) return [];
  const reason = reasons.findLast(({ error }) => !slots.some((slot) => slot.error === error));
  return reason === undefined ? [] : [`held up: ${escapeLine(reason.error)}`];
};

/** The lines for a service if it is the only one. `verify` is the last line; empty before the tasks run. */
export const progressLines = (rollout: ServiceRollout, verify: string): string[] => {
  const count = Math.max(rollout.desired, rollout.slots.length);
  const overall = `overall progress: ${rollout.rollingBack ? "rolling back update: " : ""}${countText(rollout)}`;
  // Show a line for every slot from the start, so that the lines below don't move.
  const slots = count > MAX_SLOTS ? [] : Array.from({ length: count }, (_, i) => rollout.slots[i]);
  const lines = slots.map((slot, i) => slotLine(slot, i, count));
  if (count > MAX_SLOTS && rollout.progress) lines.push(`next task: ${escapeLine(rollout.progress)}`);
  if (rollout.isCanary) lines.push(`canary: ${escapeLine(rollout.message)}`);
  return [overall, ...lines, ...waitLines(rollout), ...(verify === "" ? [] : [verify])];
};

export type LineDisplay = {
  /** Outside of terminals, each line must begin with a unique name and a colon. It replaces the earlier line of that name. */
  show(lines: readonly string[]): void;
};

/** Colours the state in "2/3: failed    exit 7". */
const paintSlot = (line: string): string =>
  line.replace(/^( *\d+\/\d+: )(\S+)/, (_, slot: string, state: string) => `${slot}${paintState(state)}`);

/** Redraws all lines in place, on a terminal. */
export const terminalDisplay = (out: Output): LineDisplay => {
  let drawn = 0;
  return {
    show(lines) {
      // Truncate lines, because a wrapped line would break the cursor movement. Full errors are printed at the end.
      const cut = lines
        .map((line) => line.slice(0, out.columns))
        .map((line) => (out.hasColours ? paintSlot(line) : line));
      const up = drawn > 0 ? `\x1b[${drawn}A` : "";
      out.write(Buffer.from(`${up}${cut.map((line) => `\x1b[2K${line}\n`).join("")}\x1b[J`));
      drawn = cut.length;
    },
  };
};

const plainDisplay = (out: Output): LineDisplay => {
  const shown = new Map<string, string>();
  return {
    show(lines) {
      for (const line of lines.map((text) => text.replace(/ *\[[=> ]*\]$/, ""))) {
        const at = line.indexOf(":");
        const key = line.slice(0, at);
        // Skip slots that have no task yet.
        if (shown.get(key) === line || at === line.length - 1) continue;
        shown.set(key, line);
        out.write(`${line}\n`);
      }
    },
  };
};

/** On a terminal, redraws the lines in place. Otherwise prints only those that have changed. */
export const lineDisplay = (out: Output): LineDisplay => (out.isTTY ? terminalDisplay(out) : plainDisplay(out));
