// Decides which links of this node's containers are guarded, and for which workload. Pure.
import { DRIVERS } from "#net/model/drivers.ts";
import type { Attachment, HostNetwork, HostNetworks, LocalContainer } from "#net/model/host-networks.ts";
import { hostEndName, overlayNs } from "#net/model/ifname.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { PolicyMode, Workload } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { isStandalone, isWanted } from "#proto/model/task.ts";
import { workloadIdOf, workloadOfContainer } from "#specs/policy/workload.ts";

/** The link at which the packets of an attachment can be judged. */
export type ContainerLink = {
  /** "": the host's. */
  readonly namespace: string;
  readonly name: string;
  readonly container: LocalContainer;
  readonly attachment: Attachment;
  readonly network: HostNetwork;
};

/** `addresses`: with the lengths of their subnets. */
export type WorkloadLink = ContainerLink & { readonly workload: Workload; readonly addresses: readonly string[] };

export const linkKey = ({ namespace, name }: Pick<ContainerLink, "namespace" | "name">): string =>
  `${namespace}/${name}`;

export const identityOfLink = ({ workload, network }: WorkloadLink): string => `${workload.id} on ${network.id}`;

/** A container that enforces no policy keeps the addresses that it could use on an unguarded link. */
export const furtherSourcesOf = ({ workload, namespace, container }: WorkloadLink): "none" | "linkLocal" | "all" => {
  if (workload.policy !== undefined && workload.policy.mode !== PolicyMode.POLICY_AUDIT) return "none";
  return namespace === container.netns ? "all" : "linkLocal";
};

export const containerLinks = ({ networks, containers }: HostNetworks): ContainerLink[] => {
  const byId = new Map(networks.map((network) => [network.id, network]));
  return containers.flatMap((container) =>
    container.attachments.map((attachment) => {
      const network = byId.get(attachment.networkId)!;
      const { needsParent, spansNodes } = DRIVERS[network.driver];
      const link = { container, attachment, network };
      if (needsParent && network.parent !== "") return { ...link, namespace: container.netns, name: attachment.ifname };
      const namespace = spansNodes ? overlayNs(network.vni) : "";
      return { ...link, namespace, name: hostEndName(container.netns, attachment.ifname) };
    }),
  );
};

export const isEnding = ({ tasks }: View, taskId: string): boolean => {
  const task = tasks.get(taskId);
  return task === undefined || !isWanted(task);
};

const guardsAll = ({ guarded, networks }: View, networkId: string): boolean =>
  guarded.has(networkId) && !networks.get(networkId)?.spec?.ingress;

export const needsGuard = (view: View, workload: Workload, networkId: string): boolean =>
  workload.policy !== undefined || guardsAll(view, networkId);

/**
 * A removed workload leaves the view before its processes have ended. They keep the `last` policy, or get one that allows nothing.
 * Undefined if no policy concerns the task.
 */
export const workloadOfTask = (view: View, task: Task, last: Workload | undefined): Workload | undefined => {
  const id = workloadIdOf(task);
  const known = view.workloads.get(id) ?? (isEnding(view, task.id) ? last : undefined);
  if (known !== undefined) return known;
  const isGuarded = task.attachments.some(({ networkId }) => guardsAll(view, networkId));
  if (!isStandalone(task))
    return isGuarded ? Workload.fromPartial({ id, policy: { allowFrom: {}, allowTo: {} } }) : undefined;
  const own = workloadOfContainer(task, (target) => view.networks.get(target));
  return isGuarded || own.policy !== undefined ? own : undefined;
};

/** Tells the reconciler which links must come up closed. */
export const withGuardedAttachments = (desired: HostNetworks, links: Iterable<ContainerLink>): HostNetworks => {
  const guarded = new Set(Array.from(links, (link) => link.attachment));
  if (guarded.size === 0) return desired;
  const marked = (each: Attachment): Attachment => (guarded.has(each) ? { ...each, isGuarded: true } : each);
  const containers = desired.containers.map((each) => ({ ...each, attachments: each.attachments.map(marked) }));
  return { ...desired, containers };
};
