// The order in which a node that shuts down stops its containers: each one before those that it depends on.

import type { Task } from "#proto/gen/types.ts";
import { COMPOSE_DEPENDS_ON_LABEL, COMPOSE_PROJECT_LABEL, COMPOSE_SERVICE_LABEL } from "#proto/model/object-names.ts";
import { namespaceOwners } from "#proto/model/shared-namespaces.ts";
import { isStandalone } from "#proto/model/task.ts";

const labelOf = ({ spec }: Task, name: string): string => spec?.container?.labels[name] ?? "";

const composeName = (task: Task, service: string): string =>
  `compose ${labelOf(task, COMPOSE_PROJECT_LABEL)} ${service}`;

/** The names by which others can depend on a task. */
const namesOf = (task: Task): string[] => {
  if (!isStandalone(task)) return [`service ${task.serviceName}`];
  return [`container ${task.id}`, `container ${task.name}`, composeName(task, labelOf(task, COMPOSE_SERVICE_LABEL))];
};

const dependenciesOf = (task: Task): string[] => {
  const links = task.spec?.networks.flatMap((network) => Object.values(network.links)) ?? [];
  const owners = task.spec === undefined ? [] : namespaceOwners(task.spec).map(({ ref }) => ref);
  // Compose writes "db:service_started:false,cache:service_healthy:true".
  const composed = labelOf(task, COMPOSE_DEPENDS_ON_LABEL).match(/(?<=^|,)[^:,]+/g) ?? [];
  return [
    ...(task.serviceTraits?.dependsOn ?? []).map((name) => `service ${name}`),
    ...[task.networkOwner, ...owners, ...links].filter((ref) => ref !== "").map((ref) => `container ${ref}`),
    ...composed.map((service) => composeName(task, service)),
  ];
};

/** Returns groups of tasks. The tasks of a group are stopped together, when those of the groups before have ended. */
export const stopOrder = (tasks: readonly Task[]): Task[][] => {
  const groups: Task[][] = [];
  for (let left = [...tasks]; left.length > 0;) {
    const needed = new Set(left.flatMap(dependenciesOf));
    const isNeeded = (task: Task): boolean => namesOf(task).some((name) => needed.has(name));
    // In a cycle, all are needed.
    if (left.every(isNeeded)) return [...groups, left];
    groups.push(left.filter((task) => !isNeeded(task)));
    left = left.filter(isNeeded);
  }
  return groups;
};
