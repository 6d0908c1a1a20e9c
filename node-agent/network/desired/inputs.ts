import type { PathLimits } from "#net/model/host-networks.ts";
import type { WireGuardKey } from "#net/model/wireguard.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Self } from "#node-agent/network/desired/desired-networks.ts";
import type { ProxyProcess } from "#node-agent/network/desired/proxy-attachment.ts";
import type { Task } from "#proto/gen/types.ts";

/** The current inputs of the desired state. They are changed in place. */
export type NetworkingInputs = {
  view: View;
  /** `vtep` is empty if the node is not in a cluster. */
  self: Self;
  /** The tasks that need networking. They may no longer be in the view. */
  readonly tasks: Map<string, Task>;
  /** Those of `tasks` that keep only their namespace, without interfaces and ports. */
  readonly disconnected: Set<string>;
  proxy?: ProxyProcess;
  pathLimits?: PathLimits;
  vpnKey?: WireGuardKey | undefined;
};
