// Each volume of a service has a policy for its backups: its `x-backup`, or else the default one.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Owned, type Policies, policiesIn, type ServicePolicy, taskFor } from "#control-plane/volumes/copies.ts";
import { Node, type Service } from "#proto/gen/types.ts";
import { type DataMount, dataOfService, isWritable } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { impliedPolicy } from "#specs/backup-policy.ts";
import { expandText, newBudget } from "#specs/templates.ts";

type Use = ServicePolicy & { readonly mount: DataMount; readonly isDefault: boolean };

/** The mounts for which `policiesIn` has nothing. */
const usesOf = (service: Service): Use[] => {
  const spec = service.spec!;
  const stated = (volume: string) => spec.backups.find((policy) => policy.volume === volume);
  return dataOfService(service)
    .filter(({ source }) => stated(source) === undefined)
    .map((mount) => {
      const policy = stated(mount.target);
      return { service, mount, policy: policy ?? impliedPolicy(spec, mount), isDefault: policy === undefined };
    });
};

/** The text before its first template. */
const fixedPart = ({ mount }: Use): string => mount.source.split("{{", 1)[0]!;

const isTemplate = ({ mount }: Use): boolean => mount.source.includes("{{");

/** Returns a function for the uses that may mean a volume. Each service may have templates, so it does not try them all. */
const indexUses = (uses: readonly Use[]): ((name: string) => Use[]) => {
  const byStart = Map.groupBy(uses, fixedPart);
  const lengths = [...new Set(uses.filter(isTemplate).map((use) => fixedPart(use).length))];
  return (name) => [
    ...(byStart.get(name) ?? []),
    ...lengths.flatMap(
      (length) => (length < name.length && byStart.get(name.slice(0, length))?.filter(isTemplate)) || [],
    ),
  ];
};

const means = (use: Use, owned: Owned): boolean => {
  if (!isTemplate(use)) return true;
  const scope = { service: use.service, node: owned.node ?? Node.fromPartial({}), task: taskFor(use.service, owned) };
  return expandText(use.mount.source, scope, undefined, newBudget()) === owned.volume;
};

/** The lowest one decides. So a volume is saved unless all services that write to it exclude it. */
const rankOf = (found: ServicePolicy | Use): number => {
  if (found.policy.isExcluded) return 2;
  if (!("isDefault" in found && found.isDefault)) return 0;
  return isWritable(found.mount) ? 1 : 3;
};

/** It reads all services. The policy that decides comes first. */
export const allPoliciesIn = (tx: ReadTx): Policies => {
  const stated = policiesIn(tx);
  const usesFor = indexUses(
    [...tx.all("service")].flatMap((service) => (service.pendingDelete ? [] : usesOf(service))),
  );
  return {
    concerns: (name) => stated.concerns(name) || usesFor(name).length > 0,
    of(copy) {
      const others = usesFor(copy.volume)
        .filter((use) => means(use, copy))
        .sort((a, b) => objectName(a.service).localeCompare(objectName(b.service)));
      return [...stated.of(copy), ...others].sort((a, b) => rankOf(a) - rankOf(b));
    },
  };
};
