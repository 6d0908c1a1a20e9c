// Gives the simulator access to the raft cores. The host creates them internally and shows only their messages. Each
// core starts its election timer as the last step of its construction, so patching that method finds every core without
// a test hook in the product.
import { Core } from "#control-plane/store/log/raft-algorithm/core.ts";

/** Calls `onCore` for each new core until the returned function is called. */
export const observeCores = (onCore: (core: Core) => void): (() => void) => {
  const original = Core.prototype.restartElectionTimer;
  const seen = new WeakSet<Core>();
  Core.prototype.restartElectionTimer = function (this: Core): void {
    original.call(this);
    if (seen.has(this)) return;
    seen.add(this);
    onCore(this);
  };
  return () => {
    Core.prototype.restartElectionTimer = original;
  };
};
