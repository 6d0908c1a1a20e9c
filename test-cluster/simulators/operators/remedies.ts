// An operator who asks `tsctl status`, and types a command that it suggests.
import { type Action, WAIT } from "#test-cluster/simulators/operators/actions.ts";
import type { Outcome } from "#test-cluster/simulators/operators/terminal.ts";

export const STATUS: Action = { line: "status --format json" };

/** The remedies that change something. The others only show more. */
const CHANGES = /^tsctl (service (update|rollback|scale|promote)|node (update|rm)) /;

/** The first remedy in the output of `STATUS` that changes something, and that the operator can complete. */
export const remedyIn = ({ out }: Outcome): Action | undefined => {
  const findings: { code: string; command: string }[] = out
    .split("\n")
    .flatMap((line) => (line ? JSON.parse(line) : []));
  for (const { code, command } of findings) {
    const filled = command.replace("CPUS", "0");
    const hasPlaceholder = /\b[A-Z]{2,}\b/.test(filled);
    if (!CHANGES.test(filled) || hasPlaceholder) continue;
    const line = filled.replace("tsctl ", "").replace(/^service \w+/, `$& ${WAIT}`);
    return { line, remark: `the remedy for ${code}` };
  }
  return undefined;
};

export const FOLLOW_REMEDY: Action = { ...STATUS, next: remedyIn };
