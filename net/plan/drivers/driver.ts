import type {
  Attachment,
  HostNetwork,
  LocalContainer,
  MetadataServices,
  NodeDataPath,
  RemoteEndpoint,
  RestrictedPorts,
} from "#net/model/host-networks.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import type { Transit } from "#net/plan/overlay/transit.ts";
import type { Target } from "#net/plan/target.ts";

export type LocalAttachment = { readonly container: LocalContainer; readonly attachment: Attachment };

/** A network, its attachments on this host and its endpoints on others: the input of a driver. */
export type NetworkOnHost = {
  readonly network: HostNetwork;
  readonly node: NodeDataPath;
  /** The smallest MTU on the paths to these hosts. */
  readonly underlayMtuBytes: (peers: readonly { readonly vtep: string }[]) => number;
  /** Whether ESP packets to some hosts are sent in UDP packets. */
  readonly espInUdp: boolean;
  readonly bridgeNetfilter: boolean;
  /** The MTU of a link in the host's namespace, in bytes; undefined when there is no such link. */
  readonly mtuOfLink: (name: string) => number | undefined;
  /** The bridge that a link in one of our namespaces is a port of at present; "" for none. */
  readonly masterOf: (ns: string, link: string) => string;
  readonly portsPerBridge: number;
  /** Undefined unless the network is an overlay with a way out. */
  readonly transit: Transit | undefined;
  /** Whether the container with this address is a backend of a published port. */
  readonly isPublished: (address: string) => boolean;
  readonly attachments: readonly LocalAttachment[];
  readonly remotes: readonly RemoteEndpoint[];
  readonly restricted: RestrictedPorts | undefined;
  readonly metadata: MetadataServices | undefined;
};

/**
 * Plans one network: writes the objects that it needs on this host into the target. Returns the gateway link in the
 * host's namespace; undefined when the network has none.
 */
export type PlanNetwork = (on: NetworkOnHost, target: Target) => GatewayLink | undefined;
