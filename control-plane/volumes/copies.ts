// The volumes of the nodes, by the series of their backups, and the services that they belong to.

import { mayBeVolume } from "#control-plane/operations/volumes/stack-volumes.ts";
import { movesOf, staleNodeOf } from "#control-plane/scheduler/moving-volumes.ts";
import { restoresOf, staleNodesOf } from "#control-plane/scheduler/saved-volumes.ts";
import { volumeOn, volumesOfNode } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { usersOf } from "#control-plane/volumes/users.ts";
import {
  type BackupPolicy,
  type BackupSeries,
  Node,
  type Service,
  Task,
  type VolumeOwner,
  type VolumeRecord,
} from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { isLostCopy } from "#proto/model/lost-data.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { expandText, newBudget } from "#specs/templates.ts";

export type Owned = { readonly volume: string; readonly owners: readonly VolumeOwner[]; readonly node?: Node };
export type Copy = Owned & { readonly series: string; readonly node: Node; readonly record: VolumeRecord };

/** Names are looked up. A function is asked about each volume of the cluster. */
type Wanted = readonly string[] | ReadonlySet<string> | ((name: string) => boolean);

export const copiesOn = (tx: ReadTx, node: Node, wanted: Wanted): Copy[] => {
  const records =
    typeof wanted === "function"
      ? volumesOfNode(tx, node).filter(({ name }) => wanted(name))
      : [...wanted].flatMap((name) => volumeOn(tx, node, name) ?? []);
  return records.map((record) => {
    const { name: volume, owners } = record;
    return { volume, owners, node, record, series: seriesOf(volume, owners, nodeName(node)) };
  });
};

export const allCopies = (tx: ReadTx, wanted: Wanted): Copy[] =>
  [...tx.all("node")].flatMap((node) => copiesOn(tx, node, wanted));

export const tasksWith = (tx: ReadTx, volume: string, nodeId: string): Task[] =>
  usersOf(tx, { volumes: [volume], fromNodeId: nodeId });

/** Of each series the copy that tasks use, or have used last. */
export const currentCopies = (tx: ReadTx, wanted: Wanted): Copy[] => {
  const counts = ({ volume, node }: Copy): boolean => {
    const names = new Set([volume]);
    const stale = [
      ...movesOf(tx, names).map((move) => staleNodeOf(tx, move)),
      ...restoresOf(tx, names).flatMap(staleNodesOf),
    ];
    return !stale.includes(node.id);
  };
  const usedAt = ({ volume, node, record }: Copy): number =>
    tasksWith(tx, volume, node.id).some(isLive) ? Number.MAX_SAFE_INTEGER : record.usedAt;
  const bySeries = Map.groupBy(allCopies(tx, wanted).filter(counts), ({ series }) => series);
  return [...bySeries.values()].map((same) => same.sort((a, b) => usedAt(b) - usedAt(a))[0]!);
};

/** The task of a service that would use the volume. It does not exist. */
export const taskFor = (service: Service, { owners }: Owned): Task => {
  const serviceName = objectName(service);
  const slot = owners.find((owner) => owner.service === serviceName)?.slot ?? 1;
  const task = Task.fromPartial({ serviceId: service.id, serviceName, slot, name: `${serviceName}.${slot}` });
  const serviceTraits = { isJob: isJob(service.spec), dependsOn: [], data: service.data };
  return { ...task, spec: service.spec?.task, serviceTraits };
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

/** Whether this volume has taken the place of a lost one, and no update of the service has followed. */
export const awaitsUpdate = (service: Service, owned: Owned): boolean =>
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
    concerns: (name) =>
      byName.has(name) || (byName.get("") ?? []).some(({ policy }) => mayBeVolume(policy.volume, name)),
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
  return node && copiesOn(tx, node, [volume])[0];
};

export const policyOf = (tx: ReadTx, policies: Policies, series: BackupSeries): ServicePolicy | undefined => {
  const copy = copyOf(tx, series);
  return copy && policies.of(copy)[0];
};
