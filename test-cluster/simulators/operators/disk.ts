// The volumes of a simulated host. They survive everything, also the removal of the node.
import { type Owner, withOwner } from "#node-agent/storage/volumes/owners.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import type { Workload } from "#test-cluster/simulators/control-plane/host.ts";
import { EPOCH, type World } from "#test-cluster/simulators/control-plane/world.ts";

export const mountsOf = ({ expanded, spec }: Task): readonly Mount[] => (expanded ?? spec!.container!).mounts;

export type DiskVolume = {
  readonly owners: readonly Owner[];
  readonly usedAt: number;
  /** The ids of the tasks of which it has all writes. */
  readonly writers: readonly string[];
  /** Of the move that has brought it, until a task uses it. */
  readonly moveId?: string;
  /** Of the restore that has created it. */
  readonly restoreId?: string;
};

export class Disk {
  readonly #world: World;
  /** How long the agent takes to report a change. */
  readonly reportMs: number;
  readonly volumes = new Map<string, DiskVolume>();
  /** The copies that moves have not adopted yet. */
  readonly incoming = new Map<string, DiskVolume>();

  constructor(world: World, reportMs: number) {
    this.#world = world;
    this.reportMs = reportMs;
  }

  /** Same as node-agent/storage/volumes/task-volumes.ts, which creates missing volumes and records their owners and last use. */
  readonly use: Workload["useVolumes"] = (task) => {
    const { time } = this.#world;
    let hasNews = false;
    for (const { source } of mountsOf(task)) {
      const before = this.volumes.get(source)?.owners;
      const owners = withOwner(before ?? [], source, task);
      hasNews ||= owners !== before;
      const writers = this.volumes.get(source)?.writers ?? [];
      this.volumes.set(source, { owners, writers, usedAt: Math.round(EPOCH + time.now) });
    }
    return hasNews;
  };

  write(task: Task): void {
    for (const { source } of mountsOf(task)) {
      const volume = this.volumes.get(source);
      if (volume !== undefined) this.volumes.set(source, { ...volume, writers: [...volume.writers, task.id] });
    }
  }

  readonly describe: Workload["volumes"] = () => {
    const all = [...this.volumes];
    return {
      volumes: all.map(([name]) => name),
      volumeOwners: all.flatMap(([volume, { owners }]) => owners.map((owner) => ({ volume, ...owner }))),
      volumeUses: Object.fromEntries(all.map(([name, { usedAt }]) => [name, usedAt])),
    };
  };
}
