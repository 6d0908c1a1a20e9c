// Connects the tasks of this node to their networks, and passes each node view on to DNS, the proxy and the kernel. parts.ts
// creates what it needs for that.

import { isDeepStrictEqual } from "node:util";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { listListeners } from "#net/kernel/listeners.ts";
import { parentFor } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { withOwnSite } from "#node-agent/network/desired/balancing.ts";
import { hostPortOf, type Self, usesNodeInterfaces } from "#node-agent/network/desired/desired-networks.ts";
import type { DnsServers } from "#node-agent/network/dns/dns-servers.ts";
import type { LanAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import { hostGatewayOf } from "#node-agent/network/reconciler/host-gateway.ts";
import type { HostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import type { PathProbes } from "#node-agent/network/reconciler/path-probes.ts";
import { endLostConnections } from "#node-agent/network/reconciler/peers/lost-tasks.ts";
import type { PeerWatch } from "#node-agent/network/reconciler/peers/peer-watch.ts";
import { containersOn } from "#node-agent/network/reconciler/peers/targets.ts";
import { portInUseError } from "#node-agent/network/reconciler/published-ports.ts";
import { createUsableBackends, isServing } from "#node-agent/network/reconciler/usable-backends.ts";
import { concernsAllNodes, isSameBesidesServices } from "#node-agent/network/reconciler/view-changes.ts";
import type { Tunnels } from "#node-agent/network/tunnels/tunnels.ts";
import type { LanAddress } from "#proto/gen/dispatcher.ts";
import type { Network, Task, TaskStatus } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

export type Networking = {
  /** Connects a task to its networks. Resolves when it can reach all endpoints on them. */
  attach(task: Task): Promise<ContainerSpec["netns"]>;
  /** The network namespace of a task that is connected. */
  namespaceOf(task: Task): ContainerSpec["netns"];
  /** Takes over a task that was connected by a previous process of the agent. */
  adopt(task: Task): void;
  /** Answers the DNS queries of adopted tasks until the first `update`. Changes nothing in the kernel. */
  resumeDns(saved: View): void;
  /**
   * Removes everything of a task from the kernel, also if a previous process of the agent has connected it.
   * @param isJoined other containers use its namespace
   */
  detach(taskId: string, isJoined: boolean): Promise<void>;
  /**
   * Applies a new node view. `applied` is called when everything that is no longer in the view was removed from the
   * kernel, DNS and the proxy. New backends may follow later. If several views are applied together, only the last callback
   * is called.
   */
  update(view: View, applied: () => void): void;
  /** Must be called when the status of a task has changed, or its container has ended. A task is a backend only while it runs. */
  taskChanged(taskId: string): void;
  setSelf(self: Omit<Self, "dataPathPort">): void;
  /** The addresses that a task has from the LAN. */
  lanAddresses(taskId: string): LanAddress[];
  /** Why a task lacks an address of the LAN, or may lose it. "" if all is well. */
  lanProblem(taskId: string): string;
  /** The address at which a container reaches this node. Without a task, that for the node's own network. */
  hostGateway(task?: Task): string;
  setDataPathPort(port: number): void;
  /** Removes everything of tswarm from the kernel. */
  removeAll(): Promise<void>;
  /** Stops following the last view. Changes nothing in the kernel. */
  stop(): void;
};

/** What the networking needs from the proxy for HTTP. */
export type ViewProxy = {
  update(view: View, nodeId: string): void;
  /** Calls the function when the last view is in force. */
  whenApplied(applied: () => void): void;
  remove(): Promise<void>;
};

type Parts = {
  readonly host: HostReconciler;
  readonly lan: LanAddresses;
  readonly dnsServers: DnsServers;
  readonly proxy: ViewProxy;
  readonly paths: Pick<PathProbes, "silent" | "onRound">;
  readonly peerWatch: PeerWatch;
  readonly tunnels: Tunnels;
  readonly netnsPath: (taskId: string) => string;
};

export type NetworkingOptions = {
  readonly runDir: string;
  readonly logger: Logger;
  /** Returns the first process of a task's container, or 0. */
  readonly pidOf: (taskId: string) => number;
  /** Returns the status that a task has on this node. The managers may not know it yet. */
  readonly statusOf: (taskId: string) => TaskStatus | undefined;
  /** Whether the node has a session with the leader. */
  readonly hasManager: () => boolean;
};

const requireParent = (network: Network | undefined, self: Self): void => {
  const { driver = "", options = {} } = network?.spec ?? {};
  if (!driverProperties(driver).needsParent || parentFor(options, self) !== undefined) return;
  const problem = `network ${specName(network?.spec)} has no parent interface on this node`;
  const remedy = `Add --opt parent@${self.hostname}=INTERFACE to it, or exclude this node with a placement constraint`;
  throw new TswarmError("conflict", `${problem}. ${remedy}.`);
};

/**
 * Throws if a port of a task in the host's namespace is in use. The task binds these ports itself, without translation.
 */
const requireFreePorts = (task: Task): void => {
  if (task.ports.length === 0) return;
  const listeners = listListeners(null);
  for (const port of task.ports) {
    const error = portInUseError(listeners, hostPortOf(port));
    if (error) throw error;
  }
};

/** Keeps `inputs.self`, which follows from the node's membership and from the tunnels in its view. */
const followSelf = ({ host: { inputs, applyRunner, applyView, encryption }, tunnels }: Parts) => {
  let plain = inputs.self;
  let view = emptyView;
  const refresh = (): void => {
    const self = tunnels.follow(view, plain);
    if (!isDeepStrictEqual(self, inputs.self)) applyRunner.markStale();
    inputs.self = self;
    if (self.nodeId !== "") encryption.setSelf(self);
  };
  tunnels.relayChanges.subscribe(() => {
    refresh();
    applyView();
  });
  return {
    setSelf(next: Omit<Self, "dataPathPort">): void {
      plain = { ...next, dataPathPort: plain.dataPathPort };
      refresh();
    },
    setDataPathPort(dataPathPort: number): void {
      if (dataPathPort === 0 || dataPathPort === plain.dataPathPort) return;
      plain = { ...plain, dataPathPort };
      refresh();
    },
    setView(next: View): void {
      const before = view;
      view = next;
      if (next.tunnels !== before.tunnels || next.tunnelPeers !== before.tunnelPeers) refresh();
    },
  };
};

/**
 * The kernel removes the interfaces of a namespace when its last process has ended. Until then they would answer for addresses
 * that another container may get.
 */
const removeInterfaces = async ({ inputs, isMember, apply }: HostReconciler, taskId: string): Promise<void> => {
  if (!isMember() || !inputs.tasks.has(taskId)) return;
  inputs.disconnected.add(taskId);
  await apply();
};

/** Whether the kernel has to be changed now, after the view `before` was replaced. */
const needsApply = ({ inputs: { view, tasks }, applyRunner }: HostReconciler, before: View): boolean =>
  applyRunner.isStale() ||
  !isSameBesidesServices(view, before, tasks.keys()) ||
  (view.services !== before.services && !applyRunner.delayBackends());

/** Passes the node view on to DNS, the proxy and the kernel, without the backends that this node knows to be dead. */
const followBackends = (
  { host, dnsServers, proxy, paths, peerWatch }: Parts,
  { statusOf, pidOf, hasManager, runDir, logger }: NetworkingOptions,
) => {
  const { inputs, acknowledgements } = host;
  const backends = createUsableBackends({
    isServing: (task, whileStarting) => pidOf(task.id) > 0 && isServing(task, statusOf(task.id), whileStarting),
    silent: () => [
      ...containersOn(assigned, peerWatch.silent()),
      // The managers know better which containers are dead.
      ...(assigned === emptyView || hasManager() ? [] : paths.silent()),
    ],
  });
  /** The view as the managers have sent it. */
  let assigned = emptyView;
  let cancelRefresh: (() => void) | undefined;
  const use = (view: View): void => {
    const before = inputs.view;
    inputs.view = view;
    dnsServers.update(view);
    if (host.isMember() || view.routes.size === 0) proxy.update(view, inputs.self.nodeId);
    const isForHost = host.needsNetworking() || concernsAllNodes(before);
    if (host.isMember() && isForHost && needsApply(host, before)) host.applyView();
    else acknowledgements.nothingToDo();
  };
  const refresh = (): void => {
    cancelRefresh?.();
    cancelRefresh = undefined;
    const view = backends.filter(assigned);
    if ((["services", "published", "backends"] as const).some((part) => view[part] !== inputs.view[part])) use(view);
  };
  peerWatch.onChange(refresh);
  paths.onRound(refresh);
  return {
    resumeDns(saved: View, tasks: Iterable<Task>): void {
      dnsServers.update(backends.filter(saved));
      dnsServers.resume(tasks);
    },
    update(view: View): void {
      const node = { nodeId: inputs.self.nodeId, runDir, silent: peerWatch.silent() };
      endLostConnections(assigned, view, node).catch((error) =>
        logger.warn("failed to end the proxy's connections to a lost node", { error }),
      );
      assigned = view;
      host.faults.update(view);
      peerWatch.update(view, inputs.self.vtep);
      use(backends.filter(view));
    },
    taskChanged(taskId: string): void {
      // Many tasks may end together.
      if (backends.hasChanged(assigned, taskId)) cancelRefresh ??= realClock.after(0, refresh);
    },
    forget(): void {
      cancelRefresh?.();
      cancelRefresh = undefined;
      assigned = emptyView;
      peerWatch.stop();
      host.applyRunner.cancelDelayedBackends();
    },
  };
};

export const createNetworking = (parts: Parts, options: NetworkingOptions): Networking => {
  const { host, lan, dnsServers, proxy, netnsPath } = parts;
  const { inputs, applyRunner, acknowledgements } = host;
  const { setView, ...selfSetters } = followSelf(parts);
  const views = followBackends(parts, options);
  /** Adopted tasks whose DNS server starts after the first apply, which restores missing namespaces. */
  const adopted = new Map<string, Task>();

  const hasOwnNamespace = (task: Task): boolean => !usesNodeInterfaces(task, inputs.view.networks);
  const ownNamespace = ({ id }: Task) => ({ path: netnsPath(id), isFiltered: host.enforcer.restrictsInside(id) });

  host.onViewApplied(() => {
    for (const task of adopted.values()) if (hasOwnNamespace(task)) dnsServers.adopt(task);
    adopted.clear();
  });
  lan.onChange(() => {
    if (host.isMember()) host.applyView();
  });

  return {
    async attach(task) {
      if (!hasOwnNamespace(task)) {
        requireFreePorts(task);
        return "host";
      }
      for (const { networkId } of task.attachments) requireParent(inputs.view.networks.get(networkId), inputs.self);
      inputs.tasks.set(task.id, task);
      await host.applyFor(task);
      lan.follow(task, inputs.view.networks);
      if (lan.of(task.id).length > 0) {
        await lan.ready(task.id);
        await host.applyFor(task);
      }
      await dnsServers.serve(task);
      return ownNamespace(task);
    },
    namespaceOf: (task) => (hasOwnNamespace(task) ? ownNamespace(task) : "host"),
    adopt(task) {
      inputs.tasks.set(task.id, task);
      adopted.set(task.id, task);
      lan.adopt(task.id);
      applyRunner.markStale();
    },
    resumeDns(saved) {
      setView(saved);
      views.resumeDns(saved, adopted.values());
    },
    async detach(taskId, isJoined) {
      adopted.delete(taskId);
      views.taskChanged(taskId);
      await dnsServers.stop(taskId);
      lan.release(taskId);
      if (isJoined) await removeInterfaces(host, taskId);
      inputs.disconnected.delete(taskId);
      const wasAttached = inputs.tasks.delete(taskId);
      // Until the first apply, the kernel may contain remains of this task from a previous process.
      if (host.isMember() && (wasAttached || !applyRunner.hasApplied())) await host.apply();
    },
    update(view, whenApplied) {
      setView(view);
      lan.update(view);
      for (const epochs of view.encryption.values()) host.encryption.follow(epochs);
      acknowledgements.add(() => proxy.whenApplied(whenApplied));
      views.update(withOwnSite(view, inputs.self.nodeId));
      dnsServers.resume(adopted.values());
    },
    taskChanged: views.taskChanged,
    hostGateway: (task) =>
      hostGatewayOf(task, inputs.view.networks, inputs.self.tunnel?.outerAddress ?? inputs.self.ownVtep),
    lanAddresses: lan.of,
    lanProblem: lan.problemOf,
    ...selfSetters,
    async removeAll() {
      views.forget();
      await Promise.all([dnsServers.stopAll(), proxy.remove()]);
      adopted.clear();
      setView(emptyView);
      parts.tunnels.forgetKey();
      await host.removeAll();
    },
    stop: views.forget,
  };
};
