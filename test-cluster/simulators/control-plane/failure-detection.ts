// Checks that a host without power is reported as down within a bounded time, even if the leader changes. A new leader
// may take longer.
import { NodeState } from "#proto/gen/types.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { ManagerInstance, SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import type { Reference } from "#test-cluster/simulators/control-plane/reference.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

/**
 * In heartbeat periods: six for a new leader that doesn't know when the node was last heard, and one for a leader that
 * was paused (docs/design/state.md).
 */
const PERIODS = 7;
/** The time to commit the change. */
const SLACK_MS = 3_000;

export class FailureDetectionCheck {
  readonly #world: World;
  readonly #reference: Reference;
  readonly #hosts: readonly SimHost[];
  readonly #managers: readonly SimManager[];
  readonly #since = new Map<SimHost, number>();
  #leader: ManagerInstance | undefined;
  #leadsSince = 0;

  constructor(world: World, reference: Reference, hosts: readonly SimHost[], managers: readonly SimManager[]) {
    this.#world = world;
    this.#reference = reference;
    this.#hosts = hosts;
    this.#managers = managers;
  }

  /** Call this periodically. */
  check(): void {
    const { now } = this.#world.time;
    const leading = this.#managers.filter((manager) => manager.leading);
    const [leader] = leading;
    const noLeader = leading.length !== 1 || leader!.instance!.actor.pausedUntil > now || leader!.diskHangs > 0;
    if (noLeader || leader!.instance !== this.#leader) {
      this.#leader = noLeader ? undefined : leader!.instance;
      this.#leadsSince = now;
    }
    for (const host of this.#hosts) {
      if (!host.poweredOff || !this.#since.has(host)) this.#since.set(host, now);
      const silentMs = now - Math.max(this.#since.get(host)!, this.#leadsSince);
      if (silentMs < PERIODS * this.#world.mix.heartbeatMs + SLACK_MS) continue;
      const node = this.#reference.state.get("node", host.nodeId);
      if (node?.status?.state === NodeState.NODE_READY)
        this.#world.violate(
          "an unreachable node is down",
          `${host.name} is still ready after ${silentMs.toFixed(0)} ms without power`,
        );
    }
  }
}
