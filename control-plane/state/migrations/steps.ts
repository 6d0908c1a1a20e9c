// All steps, in the order in which they run.
import { requiredVersion } from "./001-required-version.ts";
import { viewers } from "./002-viewers.ts";
import { listedAddresses } from "./003-listed-addresses.ts";
import { addressPools } from "./004-address-pools.ts";
import { stableRevision } from "./005-stable-revision.ts";
import { openPorts } from "./006-open-ports.ts";
import { tasks } from "./007-tasks.ts";
import type { Migration } from "./migration.ts";
import { RECORD_STEPS } from "./record-steps.ts";

export const STEPS: readonly Migration[] = [
  requiredVersion,
  viewers,
  listedAddresses,
  addressPools,
  stableRevision,
  openPorts,
  tasks,
  ...RECORD_STEPS,
];
