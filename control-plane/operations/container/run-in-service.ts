// `tsctl service run`: a standalone container that has what a task of the service has, but gets none of its traffic.

import { fieldError } from "#base/errors.ts";
import { resolveService } from "#control-plane/operations/references.ts";
import { stableTaskSpec } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { avoids } from "#control-plane/scheduler/anti-affinity.ts";
import { type Candidate, candidateOf } from "#control-plane/scheduler/candidate.ts";
import { fixedFilters } from "#control-plane/scheduler/filters.ts";
import { volumesNear } from "#control-plane/scheduler/followed-data.ts";
import { movesOf } from "#control-plane/scheduler/moving-volumes.ts";
import { removedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { nodeGroupOf } from "#control-plane/scheduler/same-node.ts";
import { type Allowed, refusalText, requirementsOf, withData, withGroup } from "#control-plane/scheduler/schedule.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import { hasOneCopy, hasVolumes, volumesFor } from "#control-plane/scheduler/volumes.ts";
import { volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { RunContainerRequest, type RunInServiceRequest } from "#proto/gen/control.ts";
import { HealthCheck, MovePhase, type Node, type Service, Task, type TaskSpec } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isAssigned, isLive } from "#proto/model/task.ts";
import { volumesText } from "#proto/model/volume-move.ts";
import { liveSettings, withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { sharedVolumes } from "#specs/same-node.ts";
import { expandTemplates } from "#specs/templates.ts";
import { runContainer } from "./containers.ts";

/** Whether only other replicas have written to the volumes on this node. */
const isForeign = (tx: ReadTx, node: Node, { serviceName, slot }: Task, names: ReadonlySet<string>): boolean => {
  const owners = [...names]
    .flatMap((name) => volumeOn(tx, node, name)?.owners ?? [])
    .filter(({ service }) => service === serviceName);
  return owners.length > 0 && !owners.some((owner) => owner.slot === slot);
};

/** The nodes with the volumes of the replica. Undefined if it has none yet. */
const nodesOfData = (tx: ReadTx, service: Service, replica: Task, all: readonly Candidate[]): Allowed | undefined => {
  const shared = sharedVolumes(replica.spec);
  const names = new Set([...volumesFor(tx, replica)].filter((name) => !shared.includes(name)));
  const data = withData(tx, replica, all, () => false);
  const nodes = data.nodes.filter(({ node }) => !isForeign(tx, node, replica, names));
  if (data.because.length > 0 && (nodes.length > 0 || data.nodes.length === 0)) return { ...data, nodes };
  if (data.because.length === 0 && (!hasVolumes(replica) || (replica.slot === 1 && hasOneCopy(service))))
    return undefined;
  // Any node may have the volume of another replica.
  throw fieldError(
    "not_found",
    "slot",
    `${replica.name} has no volumes yet`,
    "Choose a replica with --slot. tsctl volume inspect shows the owners of a volume",
  );
};

/** The node of the replica's data. Without data, that of its task is preferred, because a bridge network ends at the node. */
const chooseNode = (tx: ReadTx, service: Service, replica: Task, placed: Task | undefined): Node => {
  const name = objectName(service);
  const move = movesOf(tx, volumesFor(tx, replica)).find(({ phase }) => phase === MovePhase.MOVE_STOPPING);
  if (move !== undefined)
    throw fieldError("conflict", "service", `${volumesText(move)} is being moved`, "Try again when that has ended");
  // What other tasks have reserved does not matter.
  const all = [...tx.all("node")].map((node) => candidateOf(node, [], () => false));
  const own = all.filter(({ node }) => node.id === placed?.nodeId);
  const withVolumes = (): Allowed => {
    if (own.length > 0) return { nodes: own, because: [`the data of ${replica.name} is on the node of its task`] };
    // The service will follow the new volumes.
    const isRival = (other: Task): boolean => isLive(other) && (avoids(replica, other) || avoids(other, replica));
    const isFree = ({ node }: Candidate): boolean => !tx.tasksOfNode(node.id).some(isRival);
    return (
      nodesOfData(tx, service, replica, all) ?? {
        nodes: all.filter(isFree),
        because: ["its new volumes need a node without a service that it must avoid"],
      }
    );
  };
  const ofData = volumesNear(tx, service).length > 0 ? withVolumes() : { nodes: all, because: [] };
  const allowed = withGroup(tx, ofData, nodeGroupOf(tx, service.id));
  const wanted = requirementsOf(tx, "", { ...replica.spec!, reservations: undefined }, [], false);
  const fitting = allowed.nodes.filter((node) => fixedFilters.every((filter) => filter.accepts(node, wanted)));
  const chosen = fitting.find((node) => own.includes(node)) ?? fitting[0];
  if (chosen !== undefined) return chosen.node;
  throw fieldError(
    "conflict",
    "service",
    `no node can run a container of ${name} (${refusalText(allowed, wanted)})`,
    "See the state of the nodes with tsctl node ls",
  );
};

/** Leaves out what belongs to a running replica: addresses, aliases, checks, hooks, reservations, and labels that proxies may read. */
const oneOffSpec = (tx: ReadTx, spec: TaskSpec, request: RunInServiceRequest): TaskSpec => {
  const { args, entrypoint, env, user, dir, tty, interactive } = request;
  const container = spec.container!;
  const hasOwnUsers = container.usernsMode || tx.cluster()?.spec?.usernsMode !== "auto" || getsUserNamespace(tx, spec);
  return {
    ...spec,
    reservations: undefined,
    restart: undefined,
    placement: undefined,
    onUnhealthy: undefined,
    drainMs: 0,
    networks: spec.networks.map((network) => ({ ...network, aliases: [], ipv4: [], ipv6: [], mac: "", linkLocal: [] })),
    container: {
      ...container,
      command: entrypoint === undefined ? container.command : [entrypoint],
      args,
      env: { ...container.env, ...env },
      user: user || container.user,
      dir: dir || container.dir,
      tty,
      openStdin: interactive,
      stdinOnce: interactive,
      labels: { [AUTO_REMOVE_LABEL]: "true" },
      health: HealthCheck.fromPartial({ test: ["NONE"] }),
      postStart: [],
      preStop: [],
      dockerSettings: "",
      // A service from before the cluster's default may be exempt from it.
      usernsMode: hasOwnUsers ? container.usernsMode : "host",
    },
  };
};

const specToRun = (tx: ReadTx, service: Service, { candidate }: RunInServiceRequest): TaskSpec => {
  if (candidate || !hasCandidate(service)) return withPresentSecrets(tx, service.spec!.task!);
  const stable = stableTaskSpec(tx, service);
  if (stable !== undefined && removedSecretOf(tx, stable, service.spec!.task) === undefined)
    return { ...withoutLiveSettings(stable)!, ...liveSettings(service) };
  throw fieldError(
    "conflict",
    "service",
    `the update of ${objectName(service)} has not completed, and its former version has lost a secret, network or right`,
    "Add --candidate to use the new version",
  );
};

/** Says which version the container has, if the service has two. */
export const versionWarnings = (tx: ReadTx, { runsAs = "" }: Task, { candidate }: RunInServiceRequest): string[] => {
  const service = tx.get("service", runsAs);
  if (candidate || service === undefined || !hasCandidate(service)) return [];
  return [
    `the update of ${objectName(service)} has not completed, so the command gets the stable version. For the new one, add --candidate`,
  ];
};

/** Throws TswarmError: invalid, not_found (service, or volumes of the slot), conflict (no node), and those of `runContainer`. */
export const runInService = (tx: Tx, ctx: WriteContext, request: RunInServiceRequest): Task => {
  const service = resolveService(tx, request.service);
  const serviceName = objectName(service);
  if (service.pendingDelete)
    throw fieldError("not_found", "service", `${serviceName} is being removed`, "Create it again");
  // The service's own command could start a second database on the same files.
  if (request.args.length === 0 && !request.entrypoint)
    throw fieldError(
      "invalid",
      "command",
      "the command is missing",
      `Write it after the service: tsctl service run ${serviceName} COMMAND`,
    );
  const live = tx.tasksOfService(service.id).filter(isLive);
  const slot = request.slot || (live.toSorted((a, b) => a.slot - b.slot)[0]?.slot ?? 1);
  const identity = { id: ctx.newId(), runsAs: service.id, slot, stack: stackOf(service) };
  const spec = specToRun(tx, service, request);
  const replica: Task = {
    ...Task.fromPartial({ ...identity, serviceId: service.id, serviceName, name: `${serviceName}.${slot}` }),
    spec,
  };
  const node = chooseNode(
    tx,
    { ...service, spec: { ...service.spec!, task: spec } },
    replica,
    live.find((task) => task.slot === slot && isAssigned(task)),
  );
  const container = { ...spec.container!, ...expandTemplates(spec.container!, { service, node, task: replica }) };
  return runContainer(tx, ctx, {
    ...RunContainerRequest.fromPartial({
      name: `${serviceName}-run-${identity.id.slice(0, 8)}`,
      node: node.id,
      awaitAttach: true,
    }),
    spec: oneOffSpec(tx, { ...spec, container }, request),
    identity,
  });
};
