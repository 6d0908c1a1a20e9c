// Generic resources: things that nodes have and tasks reserve, such as GPUs. A node has a number of units ("gpu=2") or
// named units ("gpu=UUID1"). A task reserves a number, and the scheduler chooses the units.
// Reference: dockerd --node-generic-resource, docker service create --generic-resource.
import { type Issue, throwIfInvalid } from "#base/errors.ts";
import type { GenericResource } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "./issues.ts";
import { splitPair } from "./quantities.ts";

const KIND = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/;
const NAME = /^[^\s,=\p{Cc}]{1,128}$/u;
export const MOST_UNITS = 1_000_000;

const isCount = (text: string): boolean => /^\d{1,9}$/.test(text);

/** The number of units, whether they have names or not. */
export const unitsOf = ({ count, names }: GenericResource): number => names.length || count;

export const isGenericResource = ({ kind, count, names }: GenericResource): boolean =>
  KIND.test(kind) &&
  Number.isSafeInteger(count) &&
  count >= 0 &&
  count <= MOST_UNITS &&
  (count === 0 || names.length === 0) &&
  new Set(names).size === names.length &&
  names.every((name) => NAME.test(name) && !isCount(name));

/** Parses what a node has: "gpu=2", or one text for each named unit. Throws TswarmError `invalid`. */
export const parseNodeResources = (flag: string, written: readonly string[]): GenericResource[] => {
  const issues: Issue[] = [];
  const byKind = Map.groupBy(written.map(splitPair), ([kind]) => kind);
  const resources = [...byKind].map(([kind, pairs]): GenericResource => {
    const values = pairs.map(([, value]) => value);
    const hasCount = values.length === 1 && isCount(values[0]!);
    const resource = { kind, count: hasCount ? Number(values[0]) : 0, names: hasCount ? [] : values };
    if (!isGenericResource(resource))
      issues.push({
        field: flag,
        reason: `"${pairs.map((pair) => pair.join("=")).join(" ")}" is not a generic resource`,
        remedy: 'Write a number, such as "gpu=2", or repeat the flag with different names, such as "gpu=UUID1"',
      });
    return resource;
  });
  throwIfInvalid("The command", issues);
  return resources;
};

/** Parses what a task reserves, such as "gpu=1". Returns undefined if there is no number. */
export const parseReservation = (written: string): GenericResource | undefined => {
  const [kind, value] = splitPair(written);
  return isCount(value) ? { kind, count: Number(value), names: [] } : undefined;
};

export const renderGenericResource = (resource: GenericResource): string =>
  `${resource.kind}=${resource.names.join(",") || resource.count}`;

export const checkReservedResources = (issues: Issues, at: string, resources: readonly GenericResource[]): void => {
  const seen = new Set<string>();
  for (const [i, { kind, count, names }] of resources.entries()) {
    const field = `${at}[${i}]`;
    issues.check(KIND.test(kind), field, isNot(kind, "a kind of resource"), 'Write it like "gpu"');
    issues.check(
      count >= 1 && count <= MOST_UNITS && names.length === 0,
      field,
      `${renderGenericResource({ kind, count, names })} can't be reserved`,
      `Reserve a number from 1 to ${MOST_UNITS}`,
    );
    // The environment variables of both would have the same name.
    issues.check(!seen.has(kind.toUpperCase()), field, `${kind} is reserved twice`, "Reserve each kind once");
    seen.add(kind.toUpperCase());
  }
};

/** The environment variables that tell a container what it has, such as DOCKER_RESOURCE_GPU=UUID1,UUID2. */
export const resourceVariables = (resources: readonly GenericResource[]): Record<string, string> =>
  Object.fromEntries(
    resources.map(({ kind, count, names }) => [
      `DOCKER_RESOURCE_${kind.toUpperCase()}`,
      names.join(",") || String(count),
    ]),
  );
