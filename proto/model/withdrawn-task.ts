import { TaskState, type TaskStatus } from "#proto/gen/types.ts";

/** The agent stops the task because its node shuts down. The task gets no connections, but stays assigned to the node. */
export const isWithdrawn = (status: TaskStatus | undefined): boolean =>
  status?.state === TaskState.TASK_STARTING && status.nodeRestarted;
