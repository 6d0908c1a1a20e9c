// Deliberate bugs that each lose data under default settings. The rules of the careless operator must detect them.

import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";
import type { Rule } from "#test-cluster/simulators/operators/careless/rules.ts";

export type CarelessMutant = Edit & {
  readonly name: string;
  /** A seed that detects it. `main.ts --careless --mutant NAME` finds others. */
  readonly seed: number;
  readonly rule: Rule;
};

const DATA = "proto/model/data.ts";
const RENAMES = "control-plane/operations/stacks/renamed-services.ts";

export const CARELESS_MUTANTS: readonly CarelessMutant[] = [
  {
    name: "a bind mount is no data",
    file: DATA,
    from: "if (isDataBind(mount) && !mount.sameOnAllNodes)",
    to: "if (false)",
    seed: 4,
    rule: "complete",
  },
  {
    name: "an anonymous volume is no data",
    file: DATA,
    from: "return isLocalVolume(named) ?",
    to: "return false ?",
    seed: 2,
    rule: "complete",
  },
  {
    name: "the VOLUME of an image is no data",
    file: DATA,
    from: "if (declared.length === 0 ||",
    to: "if (true ||",
    seed: 3,
    rule: "complete",
  },
  {
    name: "scratch folders are data",
    file: DATA,
    from: "prefix === undefined || isScratch(target)",
    to: "prefix === undefined",
    seed: 3,
    rule: "mobile",
  },
  {
    name: "a volume is unused while its service has no task",
    file: "control-plane/api/control/volumes.ts",
    from: "const services = force ? [] :",
    to: "const services = true ? [] :",
    seed: 7,
    rule: "kept",
  },
  {
    name: "a renamed service runs beside the former one",
    file: RENAMES,
    from: "refuseNewWriters(before, tx, deployed, isRollback);",
    to: "",
    seed: 6,
    rule: "alone",
  },
  {
    name: "a renamed service leaves its volumes behind",
    file: RENAMES,
    from: "const heir = carry(tx, objectName(former), replicaDataOf(former), next);",
    to: "return;\nconst heir = next;",
    seed: 2,
    rule: "complete",
  },
];
