// All steps, in the order in which they run.
import { requiredVersion } from "./001-required-version.ts";
import type { Migration } from "./migration.ts";
import { RECORD_STEPS } from "./record-steps.ts";

export const STEPS: readonly Migration[] = [requiredVersion, ...RECORD_STEPS];
