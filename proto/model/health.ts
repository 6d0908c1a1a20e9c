import { HealthState, type Task, TaskState } from "#proto/gen/types.ts";

const TEXTS: Readonly<Partial<Record<HealthState, string>>> = {
  [HealthState.HEALTH_STARTING]: " (health: starting)",
  [HealthState.HEALTH_HEALTHY]: " (healthy)",
  [HealthState.HEALTH_UNHEALTHY]: " (unhealthy)",
};

/** The health of a running container, to append to its state as Docker does. Empty if it is not checked. */
export const healthText = ({ status }: Task): string =>
  status?.health === undefined || status.state > TaskState.TASK_RUNNING ? "" : (TEXTS[status.health.state] ?? "");
