// Connects the DNS server of one task to its policy in the node view, and to the kernel.
import { readFileSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { parseResolvConf } from "#net/dns/resolv-conf.ts";
import type { Gate } from "#net/dns/server.ts";
import type { PolicyKernel } from "#net/policy/types.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { createNameGate } from "#node-agent/network/dns/name-gate.ts";
import { Policy } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

export type NamePolicyView = Pick<View, "tasks" | "workloads" | "guarded" | "isSaved">;

export type TaskNamesOptions = {
  readonly logger: Logger;
  /** Only called for tasks with `allow_to`. */
  readonly policyKernel?: () => Pick<PolicyKernel, "grant" | "trustSocket">;
  /** Called for each query that `allow_to` denies, or would deny. */
  readonly onDeniedName?: ((taskId: string, name: string, clientPort: number, isAudited: boolean) => void) | undefined;
};

export type TaskNames = {
  readonly gate: Gate;
  /** A task that has left the view keeps its policy while it stops. */
  update(view: NamePolicyView): void;
  /** Lets a socket of the agent in the task's namespace pass `allow_to`, until the result is called. */
  trust(fd: number): () => void;
};

/** `release` exists once the kernel knows the socket. */
type OwnSocket = { readonly fd: number; release?: (() => void) | undefined };

const NO_NAMES = Policy.fromPartial({ allowTo: {} });

const searchDomainsOf = ({ spec }: Task): readonly string[] => {
  const own = spec?.container?.dnsSearch ?? [];
  return own.length > 0 ? own : parseResolvConf(attempt(() => readFileSync("/etc/resolv.conf", "utf8")) ?? "").search;
};

export const createTaskNames = (task: Task, first: NamePolicyView, options: TaskNamesOptions): TaskNames => {
  const { logger, policyKernel, onDeniedName } = options;
  let searchDomains: readonly string[] | undefined;
  let isRestricted = false;
  let hasWarned = false;
  const sockets = new Set<OwnSocket>();

  const onError = (error: unknown): void => {
    // Every query could repeat it.
    if (!hasWarned) logger.warn("failed to apply the network policy to a DNS lookup", { task: task.id, error });
    hasWarned = true;
  };
  const gate = createNameGate({
    monotonic: () => realClock.monotonic(),
    searchDomains: () => (searchDomains ??= searchDomainsOf(task)),
    grant: (grants) => policyKernel?.().grant(task.id, grants),
    onDenied: (...denial) => onDeniedName?.(task.id, ...denial),
    onError,
  });
  const trustSockets = (): void => {
    try {
      if (isRestricted) for (const socket of sockets) socket.release ??= policyKernel?.().trustSocket(socket.fd);
    } catch (error) {
      onError(error);
    }
  };
  const update = ({ tasks, workloads, isSaved }: NamePolicyView): void => {
    const workload = workloads.get(workloadIdOf(task));
    if (workload === undefined && (isSaved || !tasks.has(task.id))) return;
    gate.setPolicy(workload?.policy);
    isRestricted = workload?.policy?.allowTo !== undefined;
    trustSockets();
  };

  // The view may lack an adopted task, whose policy is then unknown.
  if (task.attachments.some(({ networkId }) => first.guarded.has(networkId))) gate.setPolicy(NO_NAMES);
  update(first);
  return {
    gate,
    update,
    trust(fd) {
      const socket: OwnSocket = { fd };
      sockets.add(socket);
      trustSockets();
      return () => {
        sockets.delete(socket);
        // The kernel's maps may be closed already. No other socket ever gets the same cookie.
        attempt(() => socket.release?.());
      };
    },
  };
};
