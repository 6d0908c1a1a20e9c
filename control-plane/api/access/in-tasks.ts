// Limits the calls that act in containers. A deployer may do there what it could do by deploying another program. So it is refused
// in a task to which an admin has given more than the deployer may have.

import { runningTask } from "#control-plane/api/control/exec.ts";
import { type ControlDefinition, type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import type { TraceStart } from "#proto/gen/trace.ts";
import type { Task } from "#proto/gen/types.ts";
import { isProxyId } from "#proto/model/route.ts";
import { isLive } from "#proto/model/task.ts";
import { withStart } from "#proto/rpc/inputs.ts";
import { refuseIssues, taskIssues, within } from "./admit.ts";
import { isFromNode, ownProbes } from "./probes.ts";
import { ownTask, ownWriter } from "./reads.ts";
import { needsRole, refusal } from "./refusal.ts";
import { type Asking, type Limits, requireVolume, resolveOwn } from "./rules.ts";
import { storedOptionsProblem } from "./setting-rules.ts";

const admitted = ({ scope }: Asking, task: Task): string => {
  refuseIssues(`Task ${task.name}`, within(`${task.name}: `, taskIssues(scope, task)));
  return task.id;
};

const enter = (asking: Asking, ref: string): string => admitted(asking, ownTask(asking, ref));

const PINGS: readonly ProbeKind[] = [ProbeKind.PROBE_PING, ProbeKind.PROBE_LOSS, ProbeKind.PROBE_PATH_MTU];

/** The packets of real clients, of proxies, and those between hosts also belong to other stacks. */
const ownTrace = (asking: Asking, start: TraceStart): TraceStart => {
  if (start.watch) throw refusal("watch", needsRole(asking.scope, "watch the connections of clients"));
  const taskIds = start.taskIds.flatMap((id) => (isProxyId(id) ? [] : ownTask(asking, id).id));
  if (taskIds.length === 0) throw refusal("trace", needsRole(asking.scope, "trace packets on nodes"));
  return { ...start, taskIds, nodeIds: [] };
};

export const IN_TASKS = {
  async *exec(inputs, next, asking) {
    yield* next(
      await withStart(inputs, "start", "exec", (start) => {
        if (start.privileged) throw refusal("privileged", needsRole(asking.scope, "run privileged commands"));
        const task = resolveOwn(asking, "task", start.ref, (state) => runningTask(state, start.ref));
        return { ...start, ref: admitted(asking, task) };
      }),
    );
  },
  async *attach(inputs, next, asking) {
    yield* next(await withStart(inputs, "attach", "attach", (start) => ({ ...start, ref: enter(asking, start.ref) })));
  },
  async *files(inputs, next, asking) {
    yield* next(
      await withStart(inputs, "start", "a call for files", (start) => {
        if (start.request?.$case === "commit") throw refusal("commit", needsRole(asking.scope, "commit containers"));
        if (start.volume === "") return { ...start, ref: enter(asking, start.ref) };
        requireVolume(asking, start.volume);
        const problem = storedOptionsProblem(asking.scope, start.volume);
        if (problem !== undefined) throw refusal("volume", problem);
        return start;
      }),
    );
  },
  async *tunnel(inputs, next, asking) {
    yield* next(
      await withStart(inputs, "start", "a tunnel", (ref) => {
        const target = ownWriter(asking, ref);
        const tasks = "desiredState" in target ? [target] : asking.state.tasksOfService(target.id).filter(isLive);
        for (const task of tasks) admitted(asking, task);
        return target.id;
      }),
    );
  },
  signalled: async <R extends { readonly ref: string }, A>(
    request: R,
    next: (request: R) => Promise<A>,
    asking: Asking,
  ) => next({ ...request, ref: ownTask(asking, request.ref).id }),
  async processes({ ref, psArgs }, next, asking) {
    // ps(1) runs on the node.
    if (!["", "-ef", "aux"].includes(psArgs.join(" ")))
      throw refusal("options", needsRole(asking.scope, "give ps other options than -ef or aux"));
    return next({ ref: ownTask(asking, ref).id, psArgs });
  },
  /** Other probes fail one by one, so that a diagnosis goes on with what it can learn. */
  async *probe({ probes, hold }, next, asking) {
    const { scope, isDeployer } = asking;
    if (!isDeployer && (hold || probes.some(({ kind }) => !PINGS.includes(kind))))
      throw refusal("probes", needsRole(scope, "open connections from containers", "deployer"));
    const isOwn = ownProbes(asking);
    const { sent = [], refused = [] } = Object.groupBy(probes.keys(), (i) => (isOwn(probes[i]!) ? "sent" : "refused"));
    const error = `user ${scope.name} may only send probes from its own tasks, and to hosts that only its stacks serve`;
    for (const index of refused) yield ProbeResult.fromPartial({ index, outcome: "failed", error });
    // A chosen source port would show which ports a node uses, and could take them all.
    const confined = (probe: Probe): Probe =>
      isDeployer && isFromNode(probe) ? { ...probe, sourcePort: undefined } : probe;
    for await (const result of next({ probes: sent.map((i) => confined(probes[i]!)), hold })) {
      const index = sent[result.index]!;
      // The report of a lookup describes the files and programs of its node.
      const isOfNode = isFromNode(probes[index]!) && probes[index]!.kind === ProbeKind.PROBE_RESOLVE;
      yield { ...result, index, ...(isOfNode && { program: undefined }) };
    }
  },
  async *trace(inputs, next, asking) {
    yield* next(await withStart(inputs, "start", "a trace", (start) => ownTrace(asking, start)));
  },
} satisfies Limits<ControlDefinition> & { readonly signalled: unknown };
