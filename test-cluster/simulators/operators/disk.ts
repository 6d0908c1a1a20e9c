// The volumes and other folders of a simulated host. They survive everything, also the removal of the node.
import { type Owner, withOwner } from "#node-agent/storage/volumes/owners.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { dataOf, volumesOn } from "#proto/model/data.ts";
import type { Workload } from "#test-cluster/simulators/control-plane/host.ts";
import { EPOCH, type World } from "#test-cluster/simulators/control-plane/world.ts";

export const mountsOf = ({ expanded, spec }: Task): readonly Mount[] => (expanded ?? spec!.container!).mounts;

export type DiskVolume = {
  readonly owners: readonly Owner[];
  readonly usedAt: number;
  /** The ids of its writes. That of a task stands for all which the task makes. */
  readonly writes: readonly string[];
  /** Of the move that has brought it, until a task uses it. */
  readonly moveId?: string;
  /** Of the restore that has created it. */
  readonly restoreId?: string;
};

/** Where the files are that a container has at a path. */
export type Place = {
  /** Empty if the agent has not made it a volume. */
  readonly volume: string;
  /** Empty if the files are in the volume's own folder. */
  readonly path: string;
};

export class Disk {
  readonly #world: World;
  /** How long the agent takes to report a change. */
  readonly reportMs: number;
  readonly volumes = new Map<string, DiskVolume>();
  /** The copies that moves have not adopted yet. */
  readonly incoming = new Map<string, DiskVolume>();
  /** The writes outside of the folders of volumes, by path. They outlast the removal of a volume. */
  readonly #paths = new Map<string, readonly string[]>();
  /** By id, the tasks as they were when they got their volumes. */
  readonly #prepared = new Map<string, Task>();

  constructor(world: World, reportMs: number) {
    this.#world = world;
    this.reportMs = reportMs;
  }

  /** Same as node-agent/storage/volumes/task-volumes.ts, which creates missing volumes and records their owners and last use. */
  readonly use: Workload["useVolumes"] = (task) => {
    const { time } = this.#world;
    let hasNews = false;
    this.#prepared.set(task.id, task);
    for (const source of volumesOn(task)) {
      const before = this.volumes.get(source)?.owners;
      const owners = withOwner(before ?? [], source, task);
      hasNews ||= owners !== before;
      const writes = this.volumes.get(source)?.writes ?? [];
      this.volumes.set(source, { owners, writes, usedAt: Math.round(EPOCH + time.now) });
    }
    return hasNews;
  };

  placeOf(taskId: string, target: string): Place {
    const task = this.#prepared.get(taskId)!;
    const mount = mountsOf(task).find((each) => each.target === target);
    const volume = dataOf(task).find((each) => each.target === target)?.source ?? "";
    const mounted = mount?.type === "bind" ? mount.source : mount?.driverOpts.device;
    return { volume, path: mounted ?? (volume === "" ? `/tasks/${taskId}${target}` : "") };
  }

  read({ volume, path }: Place): readonly string[] {
    return (path === "" ? this.volumes.get(volume)?.writes : this.#paths.get(path)) ?? [];
  }

  write(place: Place, id: string): void {
    const writes = [...this.read(place), id];
    const volume = this.volumes.get(place.volume);
    if (place.path !== "") this.#paths.set(place.path, writes);
    else if (volume !== undefined) this.volumes.set(place.volume, { ...volume, writes });
  }

  allWrites(): string[] {
    return [...this.volumes.values().map(({ writes }) => writes), ...this.#paths.values()].flat();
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
