// The ports on which clients connect to a task as soon as it is reported as RUNNING. A task gets a short time to listen there,
// unless it is known that it will: see `steps/listeners.ts`.

import { createBackoff } from "#base/backoff.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { ContainerSockets } from "#node-agent/tasks/reconcile/container-sockets.ts";
import { publishedOf, routedOf } from "#node-agent/tasks/steps/drain.ts";
import { PortProtocol, type Task } from "#proto/gen/types.ts";
import { routedPorts } from "#proto/model/route.ts";
import { isStandalone, MOST_LISTENERS } from "#proto/model/task.ts";

/** The longest wait. An image may expose ports on which the command doesn't listen. */
const TIMEOUT_MS = 5_000;
const POLL_BACKOFF = { firstMs: 10, longestMs: 100 };

/**
 * Returns the TCP ports on which clients will connect to the task: published and routed ports, and those that its image exposes.
 * The exposed ports don't count when the task runs another command than the image's.
 */
export const servedPorts = (
  task: Task,
  exposed: readonly string[],
  published: Pick<View, "published">["published"],
  routes: View["routes"] = new Map(),
): ReadonlySet<number> => {
  if (isStandalone(task)) return new Set();
  const targets = [...(publishedOf(task, published)?.ports ?? []), ...task.ports]
    .filter((port) => port.protocol === PortProtocol.TCP)
    .map((port) => port.target)
    .concat(routedPorts(routedOf(task, routes)?.routes ?? []));
  const { command = [], args = [] } = task.spec?.container ?? {};
  if (command.length > 0 || args.length > 0) return new Set(targets);
  const tcp = exposed.filter((port) => !/\/(udp|sctp)$/.test(port)).map((port) => Number.parseInt(port, 10));
  return new Set([...targets, ...tcp]);
};

/** The targets of the routes and of the ingress ports of a task's service, such as "80/tcp". */
export const publishedPorts = (task: Task, { published, routes }: Pick<View, "published" | "routes">): string[] => {
  const routed = routedPorts(routedOf(task, routes)?.routes ?? []).map((port) => `${port}/tcp`);
  const ofIngress = (publishedOf(task, published)?.ports ?? [])
    .filter(({ protocol }) => protocol !== PortProtocol.SCTP)
    .map(({ target, protocol }) => `${target}/${protocol === PortProtocol.UDP ? "udp" : "tcp"}`);
  return [...new Set([...routed, ...ofIngress])].slice(0, MOST_LISTENERS);
};

/** Resolves when the process listens on one of the ports, when `sleep` resolves with false, or after 5 s. */
export const waitForListener = async (
  sockets: ContainerSockets,
  pid: number,
  ports: ReadonlySet<number>,
  sleep: (ms: number) => Promise<boolean>,
): Promise<void> => {
  if (ports.size === 0) return;
  const names = [...ports].map((port) => `${port}/tcp`);
  const backoff = createBackoff(POLL_BACKOFF);
  for (let waited = 0; waited < TIMEOUT_MS;) {
    const pause = backoff.next();
    if ((await sockets.listening(pid, names)).length > 0 || !(await sleep(pause))) return;
    waited += pause;
  }
};
