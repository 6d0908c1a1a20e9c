// Checks standalone containers that use the namespaces of other containers. Their names are replaced by ids, so that a
// container that gets the name later is not joined.
import { fieldError, TswarmError, throwIfInvalid } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { resolveTask } from "#control-plane/operations/references.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { NetworkAttachmentConfig, type Node, type ServiceSpec, type Task } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { namespaceOwner, namespaceOwners, withNamespaceOwners } from "#proto/model/shared-namespaces.ts";
import { checkSysctlsOnDrivers } from "#specs/container/container.ts";
import { Issues } from "#specs/issues.ts";

/** The error is the same for containers of other nodes, because workers must not learn about them. */
const findOwner = (tx: ReadTx, field: string, ref: string, node: Node | undefined): Task => {
  if (node === undefined)
    throw fieldError("invalid", field, `only containers on the node of ${ref} can join it`, "Name that node");
  try {
    const task = resolveTask(tx, ref, node.id);
    if ((task.nodeId || homeOf(task)) === node.id) return task;
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
  }
  const reason = `node ${nodeName(node)} has no container ${JSON.stringify(ref)}`;
  throw fieldError("not_found", field, reason, "Name a container of the same node");
};

/** Refuses the settings that belong to the owner of the network namespace. */
const refuseNetworkSettings = ({ task, ports }: ServiceSpec, owner: Task): void => {
  const { networks, container } = task!;
  const issues = new Issues();
  const reason = coded("shared_network", { owner: owner.name });
  const remedy = `Set it for ${owner.name} instead`;
  const plain = NetworkAttachmentConfig.fromPartial({ target: networks[0]!.target });
  const hasOnlyThat = sameData(networks, [plain]);
  issues.check(hasOnlyThat, "task.networks", `${reason.text}, so it has no networks, addresses or aliases`, remedy);
  issues.check(ports.length === 0, "ports", reason, remedy);
  for (const field of ["hostname", "hosts", "dns", "dnsSearch", "dnsOptions"] as const)
    issues.check(container![field].length === 0, `task.container.${field}`, reason, remedy);
  throwIfInvalid("The container", issues.list);
};

/**
 * Returns the spec of a new container with the ids of the containers that it joins. If it uses the network of another one, it
 * has no networks, and `networkOwner` is not empty. Throws TswarmError: not_found, invalid.
 * @param node undefined if the scheduler will choose one
 */
export const resolveSharedNamespaces = (
  tx: ReadTx,
  spec: ServiceSpec,
  node: Node | undefined,
): { readonly spec: ServiceSpec; readonly networkOwner: string } => {
  const owners = namespaceOwners(spec.task!);
  const ids = new Map(owners.map(({ field, ref }) => [ref, findOwner(tx, field, ref, node).id]));
  const task = withNamespaceOwners(spec.task!, ids);
  const [ownerId] = task.networks.flatMap(({ target }) => namespaceOwner(target) ?? []);
  if (ownerId === undefined) return { spec: { ...spec, task }, networkOwner: "" };
  const named = tx.get("task", ownerId)!;
  refuseNetworkSettings(spec, named);
  // The named container may use the network of a third one.
  const networkOwner = named.networkOwner || named.id;
  const networks = tx.get("task", networkOwner)?.spec?.networks ?? [];
  const drivers = networks.map(({ target }) => tx.get("network", target)?.spec?.driver ?? "");
  checkSysctlsOnDrivers(task.container, drivers);
  return { spec: { ...spec, task: { ...task, networks: [] } }, networkOwner };
};
