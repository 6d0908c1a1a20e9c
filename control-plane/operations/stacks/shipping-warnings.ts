// Names the data that a release with shipped files no longer shows to a service, after `x-ship` or a rollback has chosen that.

import type { ServiceSpec } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { isShipped, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";

const shipsFiles = (spec: ServiceSpec | undefined): boolean => {
  const { mounts = [], configs = [] } = spec?.task?.container ?? {};
  return configs.some(isShipped) || mounts.some(({ labels }) => SHIPPED_LABEL in labels);
};

export const shippingWarnings = (before: ServiceSpec | undefined, spec: ServiceSpec): string[] => {
  if (!shipsFiles(before) && !shipsFiles(spec)) return [];
  return dataOfService({ spec: before })
    .filter(({ kind, readOnly }) => !readOnly && (kind === "named" || kind === "bind"))
    .map(({ kind, source, hostPath }) => (kind === "bind" ? hostPath : source))
    .filter((name) => !spec.task!.container!.mounts.some(({ source }) => source === name))
    .map((name) => `${specName(spec)} no longer mounts ${name}. Its data stays on the node`);
};
