// The steps for the records of volumes, images and losses, in order.
import type { Migration } from "./migration.ts";

export const RECORD_STEPS: readonly Migration[] = [];
