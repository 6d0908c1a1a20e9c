import type { Service } from "#proto/gen/types.ts";
import { seriesText } from "./backup.ts";
import { objectName } from "./object-names.ts";

/** When each series of volumes got data from before the migration, in ms. The record ends with its version. */
export const undoneBy = ({ undone, specVersion }: Service): Readonly<Record<string, number>> =>
  undone?.specVersion === specVersion ? undone.restoredAt : {};

/** The migration does not run again by itself, because the restore may have been meant to undo it. */
export const undoneWarnings = (service: Service): string[] => {
  const volumes = Object.keys(undoneBy(service)).map(seriesText);
  if (volumes.length === 0) return [];
  const name = objectName(service);
  return [
    `migration ${name} counts as completed, but a restore has given ${volumes.join(", ")} earlier data. ` +
      `To run it again: tsctl service update --force ${name}`,
  ];
};
