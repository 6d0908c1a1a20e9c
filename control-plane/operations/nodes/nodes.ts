import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { isSameName } from "#base/text/same-name.ts";
import { recordDescribedImages } from "#control-plane/operations/images/record-copies.ts";
import { rekeyAfterRemoval } from "#control-plane/operations/networks/encryption.ts";
import {
  advertising,
  checkTunnelChange,
  linkNewNode,
  settleTunnels,
  translatedSource,
} from "#control-plane/operations/networks/tunnels.ts";
import { checkVersion, resolveNode, store } from "#control-plane/operations/references.ts";
import { withImageVolumes } from "#control-plane/operations/volumes/image-volumes.ts";
import { recordDescribedVolumes } from "#control-plane/operations/volumes/record-volumes.ts";
import { recordServerPaths } from "#control-plane/scheduler/host-paths.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { UpdateNodeRequest } from "#proto/gen/control.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import {
  Node,
  NodeAvailability,
  NodeDescription,
  NodeRole,
  type NodeSpec,
  NodeState,
  NodeStatus,
  type Silence,
  type Task,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";
import { withLanAddresses } from "#proto/model/network.ts";
import { isGone, isManager, isReady, isSilent, stateOf } from "#proto/model/node.ts";
import { nodeName, specName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { hasEnded, isUnhealthy } from "#proto/model/task.ts";
import { checkNodeSpec } from "#specs/node.ts";
import { claimHostAddresses, claimHostname, releaseHostname } from "./node-claims.ts";
import { withAcceptedHost } from "./second-hosts.ts";

export type RegisterNode = {
  readonly id: string;
  readonly hostname: string;
  readonly role: NodeRole;
  /** The address under which other nodes reach it. */
  readonly addr: string;
  /** As in `NodeStatus`. */
  readonly sourceAddr?: string | undefined;
} & Pick<NodeSpec, "tunnel" | "site">;

/** Stores a node, and gives it a WireGuard link if it needs one. */
const storeWithTunnel = (tx: Tx, node: Node, settle: (tx: Tx, node: Node) => void = settleTunnels): Node => {
  const stored = store(tx, "node", node);
  if (!node.spec?.tunnel && tx.cluster()?.tunnels === undefined) return stored;
  settle(tx, stored);
  return tx.get("node", node.id)!;
};

/** Registers a node that joins. A node that joins again with the same id keeps its spec. */
export const registerNode = (tx: Tx, ctx: WriteContext, input: RegisterNode): Node => {
  const known = tx.get("node", input.id);
  const fresh = Node.fromPartial({
    id: input.id,
    spec: { annotations: { name: "" }, role: input.role, availability: NodeAvailability.ACTIVE },
    status: { state: NodeState.NODE_STATE_UNKNOWN, message: "joined, no session yet", since: ctx.now },
  });
  const base = known ?? fresh;
  // Whoever has a token can claim any address. So pass none here: only a session may take the hostname of a node that
  // is down.
  const { hostname } = claimHostname(tx, input.id, "", input.hostname);
  const tunnel = input.tunnel || tx.cluster()?.spec?.tunnel;
  return storeWithTunnel(
    tx,
    {
      ...base,
      spec: checkNodeSpec({ ...base.spec!, tunnel: tunnel || base.spec?.tunnel, site: input.site ?? base.spec?.site }),
      description: { ...NodeDescription.fromPartial({}), ...base.description, hostname },
      status: { ...NodeStatus.fromPartial({}), ...base.status, addr: input.addr, sourceAddr: input.sourceAddr },
    },
    linkNewNode,
  );
};

/**
 * Registers a node that presented a valid join token. The node chooses its id and keeps its key until it gets an
 * answer, so a repeated call registers it only once, even if another manager answers. Throws TswarmError `conflict` if
 * the id belongs to another node, or if this node has already opened a session.
 */
export const joinNode = (tx: Tx, ctx: WriteContext, input: RegisterNode & { readonly joinKey: string }): Node => {
  const known = tx.get("node", input.id);
  const isTaken = known !== undefined && known.joinKey !== input.joinKey;
  if (isTaken || tx.cluster()?.removedManagers.includes(input.id))
    throw fieldError(
      "conflict",
      "nodeId",
      `the id ${input.id} is or was used by another node`,
      "Join again: the node then gets a new id",
    );
  const registered = registerNode(tx, ctx, input);
  return store(tx, "node", { ...registered, spec: { ...registered.spec!, role: input.role }, joinKey: input.joinKey });
};

/** Removes a node that registered but never opened a session. `members`: ids of the nodes in the quorum. */
export const expireRegistration = (
  tx: Tx,
  _ctx: WriteContext,
  { nodeId, members }: { readonly nodeId: string; readonly members: readonly string[] },
): void => {
  const node = tx.get("node", nodeId);
  if (node === undefined || stateOf(node) !== NodeState.NODE_STATE_UNKNOWN || members.includes(nodeId)) return;
  forgetNode(tx, node);
};

const absenceOf = ({ status }: Node): Pick<NodeStatus, "absentSince"> =>
  status?.absentSince === undefined ? {} : { absentSince: status.absentSince };

/** The node with the addresses that follow from a new session. */
export const withSession = (node: Node, addr: string, source: string, host = node.description): Node => {
  const status = { ...NodeStatus.fromPartial({}), ...node.status, sourceAddr: translatedSource(source, addr, host) };
  return advertising({ ...node, status }, addr);
};

/**
 * Sets a node to ready when it opens a session, and stores its description and address. Also called when the
 * description changes during the session. `refused`: reported values that were dropped from the description, with the
 * reasons.
 */
export const applyNodeSession = (
  tx: Tx,
  ctx: WriteContext,
  nodeId: string,
  session: {
    readonly description: NodeDescription | undefined;
    readonly addr: string | undefined;
    /** The address from which a new session comes. */
    readonly source?: string;
    readonly refused?: readonly string[];
  },
): Node => {
  const stored = resolveNode(tx, nodeId);
  const node = session.addr ? withSession(stored, session.addr, session.source ?? "", session.description) : stored;
  const since = stateOf(node) === NodeState.NODE_READY ? (node.status?.since ?? ctx.now) : ctx.now;
  const addr = node.status?.addr ?? "";
  const kept = { ...absenceOf(node), ...(node.status?.sourceAddr && { sourceAddr: node.status.sourceAddr }) };
  const status = { state: NodeState.NODE_READY, message: "", addr, since, left: false, ...kept };
  let { description, refused } = node;
  if (session.description !== undefined) {
    const claim = claimHostname(tx, nodeId, addr, session.description.hostname);
    const own = claimHostAddresses(tx, node, addr, session.description.addresses);
    description = { ...session.description, hostname: claim.hostname, addresses: own.addresses };
    refused = [...claim.refused, ...own.refused, ...(session.refused ?? [])];
  }
  const next = { ...node, description, refused, status, joinKey: "", missingSince: undefined };
  if (!sameData(next, stored)) tx.put("node", next);
  // Later descriptions may be older than the records that the agent sends during the session.
  if (session.addr === undefined || session.description === undefined) return next;
  recordDescribedImages(tx, next);
  recordDescribedVolumes(tx, next);
  return tx.get("node", nodeId)!;
};

/**
 * Records the certificate of the node's session. This voids older certificates for a former role or by a replaced CA.
 */
export const recordCertificate = (
  tx: Tx,
  nodeId: string,
  { issuer, issuedAt }: { readonly issuer: string; readonly issuedAt: number },
): void => {
  const node = resolveNode(tx, nodeId);
  const certificateDue = node.certificateDue && issuedAt < node.certificatesSince;
  const certificateShown = Math.max(node.certificateShown, issuedAt);
  const next = { ...node, issuer, certificateDue, certificateShown };
  if (!sameData(next, node)) tx.put("node", next);
};

/**
 * The time from which certificates are valid for the node's new role. It is later than the issue time of every
 * certificate that the node had, even if the clock of a former leader was ahead.
 */
const nextCertificatesSince = ({ certificatesSince, certificateShown }: Node, now: number): number =>
  Math.max(now, certificatesSince, certificateShown) + 1;

/** Stores the state that the dispatcher determined for a node. Writes nothing if the state is unchanged. */
export const setNodeState = (tx: Tx, ctx: WriteContext, nodeId: string, state: NodeState, message: string): void => {
  const node = tx.get("node", nodeId);
  if (node === undefined || stateOf(node) === state) return;
  const absence = isReady(node) ? { absentSince: node.status!.absentSince ?? ctx.now } : {};
  const status = { ...NodeStatus.fromPartial(node.status ?? {}), ...absence, state, message, since: ctx.now };
  tx.put("node", { ...node, status: { ...status, silence: undefined } });
};

/** What probes have found on a node whose agent is silent. */
export type Surveyed = Omit<Silence, "since">;

/**
 * Stores what probes have found on a node that is down. Undefined: the node is gone.
 * @param message if given, the node goes down now. Otherwise only silent nodes are changed
 */
export const setSilence = (
  tx: Tx,
  ctx: WriteContext,
  nodeId: string,
  found: Surveyed | undefined,
  message?: string,
): void => {
  const known = tx.get("node", nodeId);
  if (message === undefined ? !isSilent(known) : isGone(known)) return;
  if (message !== undefined) setNodeState(tx, ctx, nodeId, NodeState.NODE_DOWN, message);
  const node = tx.get("node", nodeId)!;
  const former = node.status!.silence;
  const silence = found && { ...found, since: former?.widespread === found.widespread ? former.since : ctx.now };
  if (sameData(silence, former)) return;
  tx.put("node", { ...node, status: { ...node.status!, silence, ...(!silence && { goneSince: ctx.now }) } });
};

/**
 * Sets a node to down because it announced that it leaves the cluster. Its host can then join again under the same
 * hostname.
 */
export const leaveNode = (tx: Tx, ctx: WriteContext, nodeId: string): void => {
  setNodeState(tx, ctx, nodeId, NodeState.NODE_DOWN, "has left the cluster");
  const node = tx.get("node", nodeId);
  if (node?.status !== undefined)
    tx.put("node", { ...node, status: { ...node.status, left: true, silence: undefined } });
};

/** Whether a status belongs to the task's current run, and does not go back in it. */
const isNewer = (status: TaskStatus, task: Task): boolean => {
  const known = task.status ?? TaskStatus.fromPartial({});
  if (status.run !== task.run || status.restarts < known.restarts) return false;
  if (status.restarts > known.restarts) return !hasEnded(task);
  return status.state > known.state || (status.state === known.state && !hasEnded(task));
};

/** Later reports about a running task, such as of OOM kills, must not restart the monitor time of an update. */
const runningSince = (status: TaskStatus, task: Task, now: number): number | undefined => {
  if (status.state !== TaskState.TASK_RUNNING) return undefined;
  const goesOn = task.status?.state === status.state && task.status.restarts === status.restarts;
  const hasRecovered = isUnhealthy(task) && !isUnhealthy({ status });
  return goesOn && !hasRecovered ? task.runningSince : now;
};

/**
 * Stores task statuses reported by an agent. Ignores tasks of other nodes, deleted tasks, earlier runs, and states that
 * would go backwards.
 */
export const applyTaskStatuses = (
  tx: Tx,
  ctx: WriteContext,
  nodeId: string,
  updates: readonly TaskStatusUpdate[],
): void => {
  for (const { taskId, status, addresses } of updates) {
    const task = tx.get("task", taskId);
    if (task === undefined || task.nodeId !== nodeId || status === undefined) continue;
    if (!isNewer(status, task)) continue;
    const attachments = withLanAddresses(task.attachments, addresses);
    const next = withImageVolumes(tx, {
      ...task,
      status,
      attachments,
      runningSince: runningSince(status, task, ctx.now),
    });
    if (!sameData(next, task)) tx.put("task", next);
    recordServerPaths(tx, next);
  }
};

export const MAX_DRAIN_MS = 366 * 24 * 3_600_000;

/** The node's drain deadline after an update. Only drained nodes have one. */
const nextDrainDeadline = (node: Node, spec: NodeSpec, now: number, afterMs: number | undefined): number => {
  const isDrained = spec.availability === NodeAvailability.DRAIN;
  if (!isDrained && afterMs !== undefined)
    throw fieldError("invalid", "drainDeadlineMs", "the node is not drained", "Set its availability to drain");
  if (!isDrained) return 0;
  if (afterMs !== undefined && !(afterMs <= MAX_DRAIN_MS))
    throw fieldError("invalid", "drainDeadlineMs", "it is more than a year", "Leave it out to wait without a limit");
  return afterMs === undefined ? node.drainDeadline : now + afterMs;
};

/**
 * Changes a node's spec. Throws TswarmError: not_found, stale_version, invalid, name_conflict, conflict (last manager).
 */
export const updateNode = (tx: Tx, ctx: WriteContext, input: UpdateNodeRequest): Node => {
  const stored = resolveNode(tx, input.id);
  const node = input.acceptHost === undefined ? stored : withAcceptedHost(stored, input.acceptHost);
  checkVersion("node", node.meta?.version ?? 0, input.version);
  const { tunnel = node.spec?.tunnel, site = node.spec?.site, publicAddr = node.spec?.publicAddr } = input.spec ?? {};
  const spec = checkNodeSpec(input.spec && { ...input.spec, tunnel, site, publicAddr });
  checkTunnelChange(tx, node, { ...node, spec });
  const demoted = isManager(node) && spec.role === NodeRole.WORKER;
  if (demoted && tx.managers().length === 1)
    throw fieldError(
      "conflict",
      "role",
      coded("last_manager", {}),
      "Promote another node first (tsctl node promote NODE)",
    );
  const name = specName(spec);
  const other = [...tx.all("node")].find((n) => n.id !== node.id && name !== "" && isSameName(specName(n.spec), name));
  if (other !== undefined)
    throw fieldError("name_conflict", "annotations.name", `node ${other.id} is named ${name}`, "Choose another name");
  const hasNewRole = node.spec?.role !== spec.role;
  const drainDeadline = nextDrainDeadline(node, spec, ctx.now, input.drainDeadlineMs);
  const certificates = hasNewRole && { certificatesSince: nextCertificatesSince(node, ctx.now), certificateDue: true };
  return storeWithTunnel(tx, { ...node, spec, drainDeadline, ...certificates });
};

/**
 * Removes a worker that is down. With `force`, also removes a worker that is still ready, and a manager that registered
 * but never opened a session because its join failed. A demoted manager must have left the quorum first (`members`: ids
 * of the nodes in the quorum): removing it from the quorum can need its own vote, and votes of removed nodes are not
 * accepted. In its next pass, the orchestrator sets the node's tasks to ORPHANED, which frees their addresses, and
 * replaces them where necessary.
 */
export const removeNode = (
  tx: Tx,
  _ctx: WriteContext,
  input: { readonly ref: string; readonly force: boolean; readonly members: readonly string[] },
): Node => {
  const node = resolveNode(tx, input.ref);
  const name = nodeName(node);
  const hasFailedToJoin = stateOf(node) === NodeState.NODE_STATE_UNKNOWN && tx.managers().length > 1;
  if (isManager(node) && !(input.force && hasFailedToJoin))
    throw fieldError("conflict", "node", coded("is_manager", { name }), `Demote it first (tsctl node demote ${name})`);
  if (node.spec?.role === NodeRole.WORKER && input.members.includes(node.id))
    throw fieldError(
      "conflict",
      "node",
      `${name} is demoted but still in the quorum, which it can't leave while a majority of the managers is down`,
      "See which managers are down (tsctl cluster status), and try again when they are back",
    );
  if (stateOf(node) !== NodeState.NODE_DOWN && !input.force)
    throw fieldError(
      "conflict",
      "node",
      `${name} is not down`,
      "Run `tsctl cluster leave` on that node first, or use --force",
    );
  forgetNode(tx, node);
  return node;
};

const forgetNode = (tx: Tx, node: Node): void => {
  tx.delete("node", node.id);
  for (const network of [...tx.all("network")])
    if (network.spec?.node === node.id) tx.put("network", { ...network, pendingDelete: true });
  const cluster = tx.cluster();
  const wasManager = isManager(node) || node.certificatesSince > 0;
  if (cluster !== undefined && wasManager)
    tx.put("cluster", { ...cluster, removedManagers: [...cluster.removedManagers, node.id] });
  rekeyAfterRemoval(tx, node);
  releaseHostname(tx, node);
};
