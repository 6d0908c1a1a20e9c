// Names the data that a release with shipped files no longer shows to a service. tsctl refuses most such deployments, but it
// knows neither rollbacks nor the volumes of a removed stack, and `x-ship` overrules it.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { isShipped, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { volumeName } from "#specs/stack/shipping/names.ts";

const shipsFiles = (spec: ServiceSpec | undefined): boolean => {
  const { mounts = [], configs = [] } = spec?.task?.container ?? {};
  return configs.some(isShipped) || mounts.some(({ labels }) => SHIPPED_LABEL in labels);
};

export const shippingWarnings = (
  tx: ReadTx,
  stack: string,
  before: ServiceSpec | undefined,
  spec: ServiceSpec,
): string[] => {
  if (!shipsFiles(before) && !shipsFiles(spec)) return [];
  const { mounts, configs } = spec.task!.container!;
  const isMounted = (name: string): boolean => mounts.some(({ source }) => source === name);
  const left = dataOfService({ spec: before })
    .filter(({ kind, readOnly }) => !readOnly && (kind === "named" || kind === "bind"))
    .map(({ kind, source, hostPath }) => (kind === "bind" ? hostPath : source))
    .filter((name) => !isMounted(name));
  const known = new Set(before?.task?.container?.configs.map(({ shippedFrom }) => shippedFrom));
  const covered = configs.filter(isShipped).flatMap(({ shippedFrom: path }) => {
    const name = volumeName(stack, path!);
    if (known.has(path) || isMounted(name) || left.includes(name) || volumesBy(tx, volumeKey.name(name)).length === 0)
      return [];
    return `${specName(spec)} gets your files of ${path}, and not the existing volume ${name}. If that has its data, give the mount x-ship: volume`;
  });
  return [...left.map((name) => `${specName(spec)} no longer mounts ${name}. Its data stays on the node`), ...covered];
};
