// Keeps the default bridge for a moment after its last container. The kernel waits for several RCU grace periods to remove a
// bridge and its rules. Neither the client of that container nor the next container of a script has to wait for that.
//
// Other networks go at once, because users can remove them and give their subnets and names to new ones.

import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import { DEFAULT_BRIDGE } from "#net/model/ifname.ts";
import type { View } from "#node-agent/cluster/session/view.ts";

export const KEEP_MS = 2_000;

/** An earlier agent may have ended while it kept the bridge. True if the kernel can't be asked. */
export const mayHaveDefaultBridge = (netnsPath: string | null): boolean =>
  attempt(() => {
    using rtnl = Rtnl.open(netnsPath);
    return rtnl.linkGet(DEFAULT_BRIDGE) !== undefined;
  }) ?? true;

export type IdleBridge = {
  /** Must be called with each version of the networks in use. Returns them with the bridge that is kept. */
  addTo(used: readonly HostNetwork[], known: View["networks"]): readonly HostNetwork[];
  readonly isKept: () => boolean;
  forget(): void;
};

/** @param onExpired must apply the desired state again */
export const createIdleBridge = (clock: Pick<Clock, "after">, onExpired: () => void): IdleBridge => {
  /** The bridge at its last use, and the ids of all networks at that time. */
  let last: { readonly bridge: HostNetwork; readonly ids: ReadonlySet<string> } | undefined;
  let cancel: (() => void) | undefined;
  const forget = (): void => {
    cancel?.();
    cancel = undefined;
    last = undefined;
  };
  const expire = (): void => {
    forget();
    onExpired();
  };
  return {
    forget,
    isKept: () => cancel !== undefined,
    addTo(used, known) {
      const bridge = used.find(({ id, driver }) => driver === "bridge" && known.get(id)?.predefined);
      // A new network may belong to another cluster, and have the same subnet.
      if (bridge === undefined && last !== undefined && used.every(({ id }) => last!.ids.has(id))) {
        cancel ??= clock.after(KEEP_MS, expire);
        return [...used, last.bridge];
      }
      forget();
      last = bridge && { bridge, ids: new Set(used.map(({ id }) => id)) };
      return used;
    },
  };
};
