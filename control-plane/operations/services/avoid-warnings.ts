import type { ReadTx } from "#control-plane/state/types.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { avoidedBy } from "#proto/model/task.ts";

/** An avoided service may be created later. But if its name is misspelled, nothing keeps the two apart. */
export const avoidWarnings = (tx: ReadTx, spec: ServiceSpec): string[] =>
  avoidedBy(spec.task)
    .filter((name) => tx.serviceByName(name) === undefined)
    .map((name) => {
      const ofStack = tx.serviceByName(`${spec.annotations?.labels[STACK_LABEL]}_${name}`);
      const remedy = ofStack ? `Use its full name, ${specName(ofStack.spec)}` : "The rule applies once it exists";
      return `${specName(spec)} avoids ${name}, but there is no such service. ${remedy}`;
    });
