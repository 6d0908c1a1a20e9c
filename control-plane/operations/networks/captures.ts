// Finds the target of a packet capture, and records the capture for its event.
import { fieldError, TswarmError } from "#base/errors.ts";
import { existingCluster, resolveNetwork, resolveService, resolveTask } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { CaptureStarted } from "#proto/gen/tools.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";

type Target = CaptureStarted;

const FINDERS: Readonly<Record<string, (state: ReadTx, ref: string, ownNode: string) => Target>> = {
  service(state, ref) {
    const service = resolveService(state, ref);
    return { type: "service", id: service.id, name: objectName(service) };
  },
  task(state, ref, ownNode) {
    const task = resolveTask(state, ref, ownNode);
    return { type: isStandalone(task) ? "container" : "task", id: task.id, name: task.name };
  },
  network(state, ref, ownNode) {
    const network = resolveNetwork(state, ref, "network", ownNode);
    return { type: "network", id: network.id, name: objectName(network) };
  },
};

/** `net why` also takes names without their stack, so people try them here. */
const hintFor = (state: ReadTx, ref: string): string => {
  const names = [...state.all("service"), ...state.all("network")]
    .filter((object) => objectName(object) === `${stackOf(object)}_${ref}`)
    .map(objectName);
  return names.length > 0 ? `Write ${names.slice(0, 5).join(" or ")}` : "See `tsctl ps` and `tsctl network ls`";
};

/** Names come before prefixes of ids. Throws TswarmError: not_found, invalid (ambiguous). */
export const resolveCaptureTarget = (state: ReadTx, ref: string, ownNode: string): Target => {
  const [, type, name = ""] = /^(service|task|container|network):(.*)$/.exec(ref) ?? [];
  if (type !== undefined) return FINDERS[type === "container" ? "task" : type]!(state, name, ownNode);
  let ambiguous: unknown;
  const found = Object.values(FINDERS).flatMap((find) => {
    try {
      return find(state, ref, ownNode);
    } catch (error) {
      if (TswarmError.from(error).code !== "not_found") ambiguous = error;
      return [];
    }
  });
  const named = found.filter((target) => target.name === ref);
  if (named.length === 0 && ambiguous !== undefined) throw ambiguous;
  const meant = named.length > 0 ? named : found;
  if (meant.length === 1) return meant[0]!;
  if (meant.length === 0) {
    const reason = `there is no service, task, container or network ${JSON.stringify(ref)}`;
    throw fieldError("not_found", "target", reason, hintFor(state, ref));
  }
  const choices = meant.map((target) => `${target.type}:${ref}`).join(" or ");
  throw fieldError("invalid", "target", `${JSON.stringify(ref)} has several meanings`, `Write ${choices}`);
};

/** Whether the target has ended or was removed. */
export const isTargetGone = (state: ReadTx, { type, id }: Target): boolean => {
  if (type === "service" || type === "network") return state.get(type, id) === undefined;
  const task = state.get("task", id);
  return task === undefined || hasEnded(task);
};

export const recordCapture = (tx: Tx, target: Target, filter: string): void => {
  const cluster = existingCluster(tx);
  const number = (cluster.lastCapture?.number ?? 0) + 1;
  tx.put("cluster", { ...cluster, lastCapture: { ...target, filter, number } });
};
