// Creates standalone containers (`tsctl run`): tasks without a service. The user may choose the node. A standalone
// container keeps its name until it is removed. See container-runs.ts for what happens to it later.

import { fieldError } from "#base/errors.ts";
import { checkPins } from "#control-plane/allocator/pins.ts";
import { allocatePorts } from "#control-plane/allocator/ports.ts";
import { pinImage, type RegistryAnswers, requireAnswer } from "#control-plane/operations/images/images.ts";
import { checkAddressShare, checkWorkerContainer } from "#control-plane/operations/networks/worker-limits.ts";
import { checkTaskEnforceable } from "#control-plane/operations/policy/enforceable.ts";
import { refuseNameOfPeer } from "#control-plane/operations/policy/shared-names.ts";
import { resolveNode, store } from "#control-plane/operations/references.ts";
import { refuseProxyPorts } from "#control-plane/operations/routes/checks.ts";
import { withoutUnsupported } from "#control-plane/operations/services/cgroup-features.ts";
import { withHostBinding } from "#control-plane/operations/services/host-binding.ts";
import { refusePrivileged } from "#control-plane/operations/services/privileged.ts";
import { checkOnNetworks, resolveNetworks } from "#control-plane/operations/services/services.ts";
import { decideContainerUsers } from "#control-plane/scheduler/user-namespaces.ts";
import { homeOf, nodeConstraint } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { RunContainerRequest } from "#proto/gen/control.ts";
import { PortMode, PullPolicy, ServiceSpec, Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { DEBUG_LABEL } from "#proto/model/container.ts";
import { withLetterInShortId } from "#proto/model/container-id.ts";
import { withAnonymousVolumes } from "#proto/model/container-volumes.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { withDigests } from "#proto/model/used-images.ts";
import { containerRestart } from "#specs/policies.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { checkFree, checkNode, nextRun, place } from "./begin-run.ts";
import { generatedName } from "./generated-name.ts";
import { resolveSharedNamespaces } from "./shared-namespaces.ts";

/**
 * Throws `name_conflict` if a container on the same node has the name.
 * @param node its id; empty if the scheduler will choose one. Then no node may have such a container.
 */
export const refuseTakenName = (tx: ReadTx, name: string, node: string): void => {
  const same = tx.containersByName(name).find((other) => node === "" || ["", node].includes(homeOf(other)));
  if (same === undefined) return;
  throw fieldError(
    "name_conflict",
    "name",
    `container ${same.name} already exists (${same.id})`,
    `Remove it (tsctl rm ${same.name}), or choose another name`,
  );
};

/**
 * Throws `forbidden` for an overlay network that is not attachable: only services can use it. Same rule as Docker's.
 */
export const refuseUnattachable = (tx: ReadTx, field: string, networkId: string): void => {
  const { spec } = tx.get("network", networkId) ?? {};
  if (spec === undefined || !driverProperties(spec.driver).spansNodes || spec.attachable) return;
  throw fieldError(
    "forbidden",
    field,
    `network ${specName(spec)} is not attachable: only services can use it`,
    spec.annotations?.labels[STACK_LABEL] === undefined
      ? "Create it with `tsctl network create --attachable`, or run a service"
      : "Write `attachable: true` for it in the stack file and deploy again, or run a service",
  );
};

/** What a container of `service run` or a VPN client has besides the spec. */
type Identity = Pick<Task, "id" | "runsAs" | "slot" | "stack" | "vpn">;

/**
 * Creates a standalone container and, unless `noStart` is set, begins its first run. Throws TswarmError: invalid,
 * name_conflict, not_found (network, node, image or joined container on that node), forbidden (privileged, network not attachable), conflict
 * (address or port in use, node accepts no tasks), unavailable (node not ready).
 */
export const runContainer = (
  tx: Tx,
  ctx: WriteContext,
  input: RunContainerRequest & Partial<Pick<Task, "byWorker">> & { readonly identity?: Identity },
  answers?: RegistryAnswers,
): Task => {
  const given = input.spec;
  const { identity } = input;
  const id = identity?.id ?? (given?.container?.dockerSettings ? withLetterInShortId(ctx.newId()) : ctx.newId());
  const name = input.name || generatedName(given?.container?.image ?? "", id);
  const ports = input.ports.map((port) => ({ ...port, mode: port.mode || PortMode.HOST }));
  const ingress = ports.findIndex((port) => port.mode === PortMode.INGRESS);
  if (ingress >= 0)
    throw fieldError(
      "invalid",
      `ports[${ingress}].mode`,
      "a standalone container can't publish ports in mode ingress",
      "Use mode host to publish the port on the container's node, or create a service",
    );
  const wanted = given && { ...given, restart: containerRestart(given.restart) };
  const checked = checkServiceSpec(
    ServiceSpec.fromPartial({ annotations: { name }, replicas: 1, ports, ...(wanted && { task: wanted }) }),
    "container",
  );
  refusePrivileged(tx, checked.task);
  const node = input.node === "" ? undefined : resolveNode(tx, input.node);
  refuseTakenName(tx, name, node?.id ?? "");
  const mayBePaused = !input.byWorker && given?.container?.labels[DEBUG_LABEL] !== undefined;
  if (node !== undefined) checkNode(node, { mayBePaused });
  const { spec, networkOwner } = resolveSharedNamespaces(tx, checked, node);
  const container = withoutUnsupported(spec.task!.container!, node);
  const networks = networkOwner === "" ? resolveNetworks(tx, spec.task!.networks, [], node?.id) : [];
  const constraints = node === undefined ? (given?.placement?.constraints ?? []) : [nodeConstraint(node.id)];
  const stored = withHostBinding(tx, {
    ...spec,
    task: {
      ...spec.task!,
      networks,
      placement: { constraints, spread: [], maxReplicasPerNode: 0, platforms: [], avoid: [] },
      // A client of the node knows its images before the managers do.
      container: withDigests(container, ({ image, imageDigest, pullPolicy }, field) => {
        if (pullPolicy === PullPolicy.PULL_ALWAYS) requireAnswer(image, field, answers);
        return imageDigest || pinImage(tx, image, field, answers, { on: node });
      }),
    },
  });
  if (identity === undefined)
    for (const [i, { target }] of networks.entries()) refuseUnattachable(tx, `task.networks[${i}]`, target);
  checkOnNetworks(tx, stored);
  if (!input.noStart) {
    checkPins(tx, stored, "");
    refuseProxyPorts(tx, name, stored.ports);
    allocatePorts(tx, stored, [], id);
    if (node !== undefined) checkFree(tx, node, stored.ports);
  }
  const made = withAnonymousVolumes({
    ...Task.fromPartial({}),
    ...identity,
    id,
    name,
    spec: stored.task,
    requestedPorts: stored.ports,
    status: TaskStatus.fromPartial({ state: TaskState.TASK_NEW, at: ctx.now, message: "created" }),
    desiredState: TaskState.TASK_READY,
    byWorker: input.byWorker ?? false,
    networkOwner,
    userNamespace: decideContainerUsers(tx, stored.task!, networkOwner) || undefined,
  });
  refuseNameOfPeer(tx, made);
  checkTaskEnforceable(tx, { ...made, nodeId: node?.id ?? "" });
  const task = input.noStart ? made : nextRun(made, ctx, input.awaitAttach);
  if (task.byWorker) {
    checkWorkerContainer(tx, task);
    if (!input.noStart) checkAddressShare(tx, task);
  }
  return node === undefined ? store(tx, "task", task) : place(tx, ctx, task, node);
};
