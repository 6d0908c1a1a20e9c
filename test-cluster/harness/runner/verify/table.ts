import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";

import { AREAS } from "#test-cluster/harness/runner/verify/areas.ts";
import { allFiles } from "#test-cluster/harness/runner/verify/checkout.ts";
import { longTestsOf } from "#test-cluster/harness/runner/verify/long-tests.ts";
import type { Table } from "#test-cluster/harness/runner/verify/plan.ts";

const ROOT = resolve(import.meta.dirname, "../../../..");

/** The long tests of the checkout that contains this file. */
export const readTable = (): Table => ({
  areas: AREAS,
  tests: longTestsOf(allFiles(ROOT), (file) => readFileSync(join(ROOT, file), "utf8")),
});
