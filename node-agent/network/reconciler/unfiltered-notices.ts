// Reports containers that can send past their `allow_to`. On macvlan and ipvlan, only the start of a container can take its packet
// sockets away, so one that gets the policy or the network later keeps them.

import type { View } from "#node-agent/cluster/session/view.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import { Finding } from "#proto/gen/control.ts";
import { PolicyMode } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import type { Drift } from "#proto/model/drift.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

type Sources = {
  readonly view: () => View;
  readonly enforcer: { restrictsInside(taskId: string): boolean };
  readonly runtime: { hasUnfilteredSockets(taskId: string): boolean };
};

const noticeOf = ({ id, name }: Task): Drift =>
  Finding.fromPartial({
    kind: "policy",
    object: `allow_to of ${name}`,
    problem: "notice",
    outcome: "open",
    expected: "applies to all packets",
    found: "does not apply to packet sockets on macvlan and ipvlan",
    action: "restart the container",
    unfilteredTaskId: id,
  });

const unfilteredTasks = ({ view, enforcer, runtime }: Sources): Task[] => {
  const { tasks, workloads } = view();
  return [...tasks.values()].filter((task) => {
    const owner = tasks.get(task.networkOwner) ?? task;
    const isAudited = workloads.get(workloadIdOf(owner))?.policy?.mode === PolicyMode.POLICY_AUDIT;
    return !isAudited && enforcer.restrictsInside(owner.id) && runtime.hasUnfilteredSockets(task.id);
  });
};

export const withUnfilteredNotices = <D extends Pick<Doctor, "examine">>(doctor: D, sources: Sources): D => ({
  ...doctor,
  async examine(request) {
    const report = await doctor.examine(request);
    return { ...report, notices: [...(report.notices ?? []), ...unfilteredTasks(sources).map(noticeOf)] };
  },
});
