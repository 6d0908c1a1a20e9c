// Reports failing upstream resolvers with the doctor's answer. They are notices, because the node's own networking is as it should be.
import type { FailingUpstream, Forwarder } from "#net/dns/forwarder.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import type { Task } from "#proto/gen/types.ts";
import type { Drift } from "#proto/model/drift.ts";

/** The forwarder of a task with the option --dns, or that of the host. */
type Owned = { readonly forwarder: Pick<Forwarder, "failing">; readonly task?: Pick<Task, "id" | "name"> };

const noticeOf = ({ address, found, since, hasFallback }: FailingUpstream, task: Owned["task"]): Drift => ({
  kind: "resolver",
  object: `DNS server ${address} of ${task?.name ?? "this node"}`,
  problem: "notice",
  outcome: "open",
  expected: "answers",
  found,
  action: `repair it, or name another one ${task ? "with --dns" : "in /etc/resolv.conf"}`,
  since,
  at: 0,
  resolver: { address, taskId: task?.id ?? "", hasFallback },
});

export const withResolverNotices = <D extends Pick<Doctor, "examine">>(
  doctor: D,
  forwarders: () => readonly Owned[],
): D => ({
  ...doctor,
  async examine(request) {
    const noticesOf = async ({ forwarder, task }: Owned): Promise<Drift[]> =>
      (await forwarder.failing()).map((failure) => noticeOf(failure, task));
    const [report, ...notices] = await Promise.all([doctor.examine(request), ...forwarders().map(noticesOf)]);
    return { ...report, notices: [...(report.notices ?? []), ...notices.flat()] };
  },
});
