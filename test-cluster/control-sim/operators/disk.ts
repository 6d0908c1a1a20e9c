// The volumes of a simulated host. They survive everything, also the removal of the node.
import { type Owner, withOwner } from "#node-agent/volumes/owners.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import type { Workload } from "#test-cluster/control-sim/host.ts";
import { EPOCH, type World } from "#test-cluster/control-sim/world.ts";

export const mountsOf = ({ expanded, spec }: Task): readonly Mount[] => (expanded ?? spec!.container!).mounts;

type Volume = { readonly owners: readonly Owner[]; readonly usedAt: number };

export class Disk {
  readonly #world: World;
  /** How long the agent takes to report a change. */
  readonly reportMs: number;
  readonly #volumes = new Map<string, Volume>();

  constructor(world: World, reportMs: number) {
    this.#world = world;
    this.reportMs = reportMs;
  }

  /** Same as node-agent/volumes/task-volumes.ts, which creates missing volumes and records their owners and last use. */
  readonly use: Workload["useVolumes"] = (task) => {
    const { time } = this.#world;
    let hasNews = false;
    for (const { source } of mountsOf(task)) {
      const before = this.#volumes.get(source)?.owners;
      const owners = withOwner(before ?? [], source, task);
      hasNews ||= owners !== before;
      this.#volumes.set(source, { owners, usedAt: Math.round(EPOCH + time.now) });
    }
    return hasNews;
  };

  readonly describe: Workload["volumes"] = () => {
    const all = [...this.#volumes];
    return {
      volumes: all.map(([name]) => name),
      volumeOwners: all.flatMap(([volume, { owners }]) => owners.map((owner) => ({ volume, ...owner }))),
      volumeUses: Object.fromEntries(all.map(([name, { usedAt }]) => [name, usedAt])),
    };
  };
}
