// The setting `--avoid`: services whose tasks never share a node with those of this one. Specs have their full names.
import { isSameName } from "#base/text/same-name.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import type { Issues } from "#specs/issues.ts";
import { isServiceName } from "#specs/names.ts";
import { textOrList } from "./lists.ts";
import type { List } from "./setting.ts";

const MOST_AVOIDED = 32;

const names = textOrList("<service>");

export const avoided: List<string[], string> = {
  ...names,
  removes:
    (_, __, written, { stack }) =>
    (name) =>
      isSameName(name, written) || isSameName(name, `${stack}_${written}`),
  // A name that is not in the file is that of a service outside of the stack.
  fromStack: (value, scope) =>
    names
      .fromStack(value, scope)
      .map(({ item, at }) => ({ item: scope.services.has(item) ? `${scope.stack}_${item}` : item, at })),
};

export const checkAvoided = (issues: Issues, field: string, avoid: readonly string[], spec: ServiceSpec): void => {
  issues.check(avoid.length <= MOST_AVOIDED, field, `it has ${avoid.length} services`, `Name at most ${MOST_AVOIDED}`);
  for (const [i, name] of avoid.entries()) {
    const at = `${field}[${i}]`;
    issues.check(
      isServiceName(name),
      at,
      `${JSON.stringify(name)} is not the name of a service`,
      "Write one name for each service",
    );
    issues.check(
      !isSameName(name, specName(spec)),
      at,
      "a service can't avoid itself",
      "To keep its replicas apart, use --replicas-max-per-node 1 (in stack files, deploy.placement.max_replicas_per_node)",
    );
  }
};
