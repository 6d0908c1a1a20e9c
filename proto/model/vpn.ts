// A VPN client is a standalone task without a process (docs/design/vpn.md).

import { fieldError } from "#base/errors.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isWanted } from "#proto/model/task.ts";

export const isVpnClient = ({ vpn }: Pick<Task, "vpn">): boolean => vpn !== undefined;

export const hasExpired = ({ vpn }: Task, now: number): boolean => now >= (vpn?.expiresAt || Number.POSITIVE_INFINITY);

/** Whether the client's node should let it in. */
export const hasAccess = (task: Task, now: number): boolean =>
  isWanted(task) && !hasEnded(task) && !hasExpired(task, now);

/** For what sees only a client's labels, such as policies. */
export const VPN_LABEL = "tswarm.vpn-client";

/** For commands that need a container. */
export const refuseVpnClient = (task: Task, remedy = "See `tsctl vpn --help`"): void => {
  if (isVpnClient(task)) throw fieldError("invalid", "task", `${task.name} is a VPN client, not a container`, remedy);
};
