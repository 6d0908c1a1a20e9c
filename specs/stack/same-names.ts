// The managers refuse a stack with names that differ only in case. Commands that only read the file warn of them.

import { nameKey } from "#base/text/same-name.ts";
import type { Annotations } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

type Named = { readonly annotations: Annotations | undefined };

/** @param specs by the plural of their kind */
export const sameNameWarnings = (specs: Readonly<Record<string, readonly Named[]>>): string[] =>
  Object.entries(specs).flatMap(([kinds, all]) =>
    [...Map.groupBy(new Set(all.map(specName)), nameKey).values()]
      .filter((names) => names.length > 1)
      .map(
        ([a, b]) =>
          `The ${kinds} ${a} and ${b} differ only in case, so the stack can't be deployed. Rename one of them`,
      ),
  );
