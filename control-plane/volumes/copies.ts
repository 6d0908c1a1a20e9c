// The volumes that the nodes have reported, by the series of their backups, and the services that they belong to.

import { movesOf, staleNodeOf } from "#control-plane/scheduler/moving-volumes.ts";
import { restoresOf, staleNodesOf } from "#control-plane/scheduler/saved-volumes.ts";
import { volumesOfService } from "#control-plane/scheduler/volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { usersOf } from "#control-plane/volumes/users.ts";
import { type BackupPolicy, type BackupSeries, Node, type Service, Task, type VolumeOwner } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { isLostCopy } from "#proto/model/lost-data.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";
import { expandText, newBudget } from "#specs/templates.ts";

export type Owned = { readonly volume: string; readonly owners: readonly VolumeOwner[]; readonly node?: Node };
export type Copy = Owned & { readonly series: string; readonly node: Node };

export const copiesOn = (node: Node, isWanted: (name: string) => boolean): Copy[] => {
  const { volumes = [], volumeOwners = [] } = node.description ?? {};
  const byVolume = Map.groupBy(volumeOwners, ({ volume }) => volume);
  return volumes.filter(isWanted).map((volume) => {
    const owners = byVolume.get(volume) ?? [];
    return { volume, owners, node, series: seriesOf(volume, owners, nodeName(node)) };
  });
};

export const allCopies = (tx: ReadTx, isWanted: (name: string) => boolean): Copy[] =>
  [...tx.all("node")].flatMap((node) => copiesOn(node, isWanted));

export const tasksWith = (tx: ReadTx, volume: string, nodeId: string): Task[] =>
  usersOf(tx, { volumes: [volume], fromNodeId: nodeId });

/** Of each series the copy that tasks use, or have used last. */
export const currentCopies = (tx: ReadTx, isWanted: (name: string) => boolean): Copy[] => {
  const counts = ({ volume, node }: Copy): boolean => {
    const names = new Set([volume]);
    const stale = [
      ...movesOf(tx, names).map((move) => staleNodeOf(tx, move)),
      ...restoresOf(tx, names).flatMap(staleNodesOf),
    ];
    return !stale.includes(node.id);
  };
  const usedAt = ({ volume, node }: Copy): number =>
    tasksWith(tx, volume, node.id).some(isLive) ? Number.MAX_SAFE_INTEGER : (node.description!.volumeUses[volume] ?? 0);
  const bySeries = Map.groupBy(allCopies(tx, isWanted).filter(counts), ({ series }) => series);
  return [...bySeries.values()].map((same) => same.sort((a, b) => usedAt(b) - usedAt(a))[0]!);
};

/** The task of a service that would use the volume. It does not exist. */
export const taskFor = (service: Service, { owners }: Owned): Task => {
  const serviceName = objectName(service);
  const slot = owners.find((owner) => owner.service === serviceName)?.slot ?? 1;
  const task = Task.fromPartial({ serviceId: service.id, serviceName, slot, name: `${serviceName}.${slot}` });
  return { ...task, spec: service.spec?.task };
};

const isTemplate = (source: string): boolean => source.includes("{{");

/** Whether the source of a mount means this volume. */
const means = (source: string, service: Service, owned: Owned): boolean => {
  if (!isTemplate(source)) return source === owned.volume;
  const context = { service, node: owned.node ?? Node.fromPartial({}), task: taskFor(service, owned) };
  return expandText(source, context, undefined, newBudget()) === owned.volume;
};

export const servicesWith = (tx: ReadTx, owned: Owned): Service[] =>
  [...tx.all("service")].filter(
    (service) => !service.pendingDelete && volumesOfService(service).some((source) => means(source, service, owned)),
  );

/** Whether this volume has taken the place of one that was on a removed node. */
export const hasLost = (service: Service, owned: Owned): boolean =>
  isLostCopy(service.lostData, { volume: owned.volume, slot: taskFor(service, owned).slot });

export type ServicePolicy = { readonly service: Service; readonly policy: BackupPolicy };

export type Policies = {
  /** Whether a volume with this name may have one. */
  concerns(name: string): boolean;
  /** Those of its owners come first. */
  of(copy: Owned): ServicePolicy[];
};

export const policiesIn = (tx: ReadTx): Policies => {
  const all = tx
    .servicesWithBackups()
    .flatMap((service) => service.spec!.backups.map((policy) => ({ service, policy })));
  const byName = Map.groupBy(all, ({ policy }) => (isTemplate(policy.volume) ? "" : policy.volume));
  return {
    concerns: (name) => byName.has(name) || byName.has(""),
    of(copy) {
      const isStranger = ({ service }: ServicePolicy): number =>
        Number(!copy.owners.some((owner) => owner.service === objectName(service)));
      return [...(byName.get(copy.volume) ?? []), ...(byName.get("") ?? [])]
        .filter(({ service, policy }) => means(policy.volume, service, copy))
        .sort((a, b) => isStranger(a) - isStranger(b) || objectName(a.service).localeCompare(objectName(b.service)));
    },
  };
};

export const copyOf = (tx: ReadTx, { nodeId, volume }: BackupSeries): Copy | undefined => {
  const node = tx.get("node", nodeId);
  return node && copiesOn(node, (name) => name === volume)[0];
};

export const policyOf = (tx: ReadTx, policies: Policies, series: BackupSeries): ServicePolicy | undefined => {
  const copy = copyOf(tx, series);
  return copy && policies.of(copy)[0];
};
