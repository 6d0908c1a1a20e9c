// All steps, in the order in which they run.
import { requiredVersion } from "./001-required-version.ts";
import { viewers } from "./002-viewers.ts";
import { listedAddresses } from "./003-listed-addresses.ts";
import { addressPools } from "./004-address-pools.ts";
import { stableRevision } from "./005-stable-revision.ts";
import { openPorts } from "./006-open-ports.ts";
import { tasks } from "./007-tasks.ts";
import { completeVolumeRecords, volumesOfDescriptions } from "./008-described-volumes.ts";
import { imagesOfDescriptions } from "./009-described-images.ts";
import { untaggedNames } from "./010-untagged-names.ts";
import { lossesOfServices } from "./011-lost-data.ts";
import { rollouts } from "./012-rollouts.ts";
import { exposedPassword } from "./013-exposed-password.ts";
import type { Migration } from "./migration.ts";

export const STEPS: readonly Migration[] = [
  requiredVersion,
  viewers,
  listedAddresses,
  addressPools,
  stableRevision,
  openPorts,
  tasks,
  volumesOfDescriptions,
  completeVolumeRecords,
  imagesOfDescriptions,
  untaggedNames,
  lossesOfServices,
  rollouts,
  exposedPassword,
];
