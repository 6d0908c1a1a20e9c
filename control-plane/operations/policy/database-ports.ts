// Tells the user that a published port is not open to the internet.
import type { Workload } from "#proto/gen/policy.ts";
import type { PortConfig, Task } from "#proto/gen/types.ts";
import { narrowedPorts } from "#specs/policy/database-ports.ts";
import { closureText } from "#specs/policy/denial.ts";
import { lineToAdd } from "#specs/policy/remedy.ts";
import type { Connection, Consent } from "#specs/policy/verdict.ts";
import { workloadOfContainer } from "#specs/policy/workload.ts";

export const databaseWarnings = (
  workload: Workload,
  ports: readonly PortConfig[],
  kind: "service" | "container",
): string[] => {
  const warnings = narrowedPorts(workload.policy, ports).map((port) => {
    const connection: Connection = {
      ...port,
      from: { kind: "outside", address: "CIDR" },
      to: { kind: "workload", workload },
    };
    const consent: Consent = { workload, direction: "allowFrom", closure: "database" };
    return `${workload.name}: ${closureText("database", connection)}. To admit others, replace CIDR with their addresses: ${lineToAdd(consent, connection, kind)}`;
  });
  return [...new Set(warnings)];
};

/** Tells nothing about the rest of the cluster, so workers may get these. */
export const containerPortWarnings = (task: Task): string[] =>
  databaseWarnings(
    workloadOfContainer(task, () => undefined),
    task.requestedPorts,
    "container",
  );
