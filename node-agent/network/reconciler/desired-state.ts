// The desired state of the host networking. It is computed from the node view, the tasks on this node, and the
// published ports that are available on the host.
import type { Logger } from "#base/log.ts";
import { emptyHostNetworks, type HostNetworks } from "#net/model/host-networks.ts";
import { describeInvalid, type InvalidItem, withoutInvalid } from "#net/model/valid-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { desiredNetworks } from "#node-agent/network/desired/desired-networks.ts";
import type { NetworkingInputs } from "#node-agent/network/desired/inputs.ts";
import { metadataServices } from "#node-agent/network/desired/metadata.ts";
import { proxyTaskOf, withProxyPorts } from "#node-agent/network/desired/proxy-attachment.ts";
import { restrictedPorts } from "#node-agent/network/desired/restricted-ports.ts";
import { desiredShortcuts } from "#node-agent/network/desired/shortcuts.ts";
import type { Encryption } from "#node-agent/network/encryption/encryption.ts";
import { encryptionPeers } from "#node-agent/network/encryption/peers.ts";
import { type LanAddresses, withPresentAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import type { IdleBridge } from "#node-agent/network/reconciler/idle-bridge.ts";
import type { PublishedPorts } from "#node-agent/network/reconciler/published-ports.ts";
import { followVanishedNetworks } from "#node-agent/network/reconciler/vanished-networks.ts";

export type DesiredState = {
  /**
   * Computes the desired state, and claims or releases published ports accordingly. Leaves out unavailable ports and
   * invalid items.
   * @param services the services to apply, which can be older than those of the view (delayed-backends.ts)
   */
  networks(services: View["services"]): HostNetworks;
  /** Returns the last result of `networks`. */
  readonly last: () => HostNetworks;
  /** Returns the items that were left out of the last result because they are invalid. */
  readonly invalid: () => readonly InvalidItem[];
};

export type DesiredStateOptions = {
  readonly inputs: NetworkingInputs;
  readonly ports: PublishedPorts;
  readonly lan: Pick<LanAddresses, "of" | "planFor">;
  readonly encryption: Pick<Encryption, "keysFor">;
  /** Returns the first process of a task's container, or 0. */
  readonly pidOf: (taskId: string) => number;
  readonly idleBridge: Pick<IdleBridge, "addTo">;
  /** Whether containers get the DNS filter. */
  readonly canFilterDns?: boolean | undefined;
  readonly logger: Logger;
  readonly onPortErrors: () => void;
};

export const createDesiredState = ({
  inputs,
  ports,
  lan,
  encryption,
  pidOf,
  idleBridge,
  canFilterDns = false,
  logger,
  onPortErrors,
}: DesiredStateOptions): DesiredState => {
  let last = emptyHostNetworks({ vtep: "", dataPathPort: inputs.self.dataPathPort, managers: [] });
  let invalid: readonly InvalidItem[] = [];
  const withVanishedNetworks = followVanishedNetworks();

  const setInvalid = (items: readonly InvalidItem[]): void => {
    const before = new Set(invalid.map(describeInvalid));
    for (const item of items) {
      const reason = describeInvalid(item);
      if (!before.has(reason)) logger.warn("ignoring an invalid part of this node's networking", { reason });
    }
    invalid = items;
  };

  const publish = (wanted: HostNetworks["published"]): HostNetworks["published"] => {
    const before = ports.errors().join();
    const published = ports.claim(wanted);
    if (ports.errors().join() !== before) {
      for (const error of ports.errors()) logger.warn("failed to publish a port", { error });
      onPortErrors();
    }
    return published;
  };

  return {
    networks(services) {
      const { view, self, tasks, disconnected } = inputs;
      const latest = [...tasks].map(([id, task]) => {
        if (disconnected.has(id)) return { ...task, attachments: [], ports: [] };
        return withPresentAddresses(view.tasks.get(id) ?? task, lan.of(id));
      });
      const newest = new Map(withVanishedNetworks(latest, view.networks).map((task) => [task.id, task]));
      const present = { ...view, services, tasks: newest, lanPlan: lan.planFor };
      const restricted = restrictedPorts(present, self.nodeId);
      const proxy = proxyTaskOf(view, self.nodeId);
      const attached = proxy ? new Map(newest).set(proxy.id, proxy) : newest;
      const withProxy = { ...present, tasks: attached, hasRestrictedPorts: restricted !== undefined };
      const networks = desiredNetworks(withProxy, self, new Set(attached.keys()));
      const others = [...view.senders.values()].filter(({ nodeId }) => nodeId !== self.nodeId);
      const vxlanSenders = others.flatMap(({ addresses }) => addresses);
      const otherVteps = others.flatMap(({ addresses }) => addresses.slice(0, 1));
      const wanted = {
        ...networks,
        node: {
          ...networks.node,
          ...(vxlanSenders.length > 0 && { vxlanSenders, otherVteps }),
          ...(inputs.pathLimits && { pathLimits: inputs.pathLimits }),
          ...(inputs.vpnKey && { vpnKey: inputs.vpnKey }),
        },
        networks: idleBridge.addTo(networks.networks, view.networks),
        published: withProxyPorts(networks.published, view, self.nodeId, inputs.proxy),
        restricted,
        metadata: metadataServices(present),
        shortcuts: desiredShortcuts(present, self.nodeId),
        encrypted: encryption.keysFor(encryptionPeers(view, self)),
      };
      const { valid, invalid: items } = withoutInvalid(wanted);
      setInvalid(items);
      const processOf = (id: string): number => (id === proxy?.id ? (inputs.proxy?.pid ?? 0) : pidOf(id));
      const containers = valid.containers.map((container) => ({
        ...container,
        pid: processOf(container.taskId),
        hasDnsFilter:
          canFilterDns && container.taskId !== proxy?.id && !container.vpn && container.attachments.length > 0,
      }));
      last = { ...valid, containers, published: publish(valid.published), hostAddresses: ports.addresses() };
      return last;
    },
    last: () => last,
    invalid: () => invalid,
  };
};
