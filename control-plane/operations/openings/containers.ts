// What the change of a single container opens.
import {
  type Opening,
  type Protection,
  protectionOf,
  serviceOpenings,
} from "#control-plane/orchestrator/rollout/openings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { ServiceSpec, type Task } from "#proto/gen/types.ts";
import { type NetworkOf, workloadIdOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";
import { matchOpenings } from "./matches.ts";

const protectionOfTask = (tx: ReadTx, task: Task): Protection => {
  const networkOf: NetworkOf = (id) => tx.get("network", id);
  const service = tx.get("service", workloadIdOf(task));
  const attached = task.attachments.map(({ networkId }) => networkId);
  const workload = service ? workloadOfService(service, networkOf, attached) : workloadOfContainer(task, networkOf);
  const targets = attached.filter((id) => !networkOf(id)?.spec?.ingress).map((target) => ({ target }));
  const spec = ServiceSpec.fromPartial({
    task: { ...task.spec, networks: [...(task.spec?.networks ?? []), ...targets] },
  });
  return { ...protectionOf(tx, spec), workload };
};

export const taskOpenings = (tx: ReadTx, former: Task, task: Task): Opening[] => {
  const [before, after] = [protectionOfTask(tx, former), protectionOfTask(tx, task)];
  // Unlike a service, a container that has left its last network has no way in or out.
  const isDetached = after.workload.networks.length === 0;
  const own = serviceOpenings(before, after).filter(({ lifts }) => !(isDetached && lifts === "networks"));
  return [...own, ...matchOpenings(tx, before.workload, after.workload)];
};
