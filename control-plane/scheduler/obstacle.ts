import { nodeName } from "#proto/model/object-names.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import type { Candidate } from "./candidate.ts";
import { allFilters, type Wanted } from "./filters.ts";

/** The constraint, resource or secret that the filter misses, or the service that is avoided. */
const subjectOf = (filter: string, { node, freeCpus, tenants }: Candidate, wanted: Wanted): string => {
  const { spec } = wanted;
  if (filter === "secret") return wanted.removedSecret!;
  if (filter === "avoid") return tenants.conflictWith(wanted)!.avoided;
  if (filter === "resources") return (spec.reservations?.nanoCpus ?? 0) > Math.max(freeCpus, 0) ? "cpu" : "memory";
  if (filter !== "constraint") return "";
  return spec.placement?.constraints.find((text) => !matchesConstraints(node, [text])) ?? "";
};

/**
 * What keeps a task from the node that comes closest to running it, as arguments of its error. Clients choose the remedy by
 * them. Nodes that the constraints allow come first, because the user has meant these.
 */
export const obstacleOf = (nodes: readonly Candidate[], wanted: Wanted): Record<string, string> => {
  const rejected = nodes.map((candidate) => {
    const names = allFilters.flatMap((filter) => (filter.accepts(candidate, wanted) ? [] : filter.name));
    const distance = names.length + (names.includes("constraint") ? allFilters.length : 0);
    return { candidate, filter: names[0] ?? "", distance };
  });
  const [closest] = rejected.sort((a, b) => a.distance - b.distance);
  if (closest === undefined) return {};
  const { candidate, filter } = closest;
  return { filter, node: nodeName(candidate.node), subject: subjectOf(filter, candidate, wanted) };
};
