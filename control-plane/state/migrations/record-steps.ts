// The steps for the records of volumes, images and losses, in order.
import { completeVolumeRecords, volumesOfDescriptions } from "./020-described-volumes.ts";
import { imagesOfDescriptions } from "./021-described-images.ts";
import { untaggedNames } from "./022-untagged-names.ts";
import { lossesOfServices } from "./023-lost-data.ts";
import type { Migration } from "./migration.ts";

export const RECORD_STEPS: readonly Migration[] = [
  volumesOfDescriptions,
  completeVolumeRecords,
  imagesOfDescriptions,
  untaggedNames,
  lossesOfServices,
];
