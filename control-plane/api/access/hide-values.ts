// Takes those values out of specs that may be passwords. The dashboard does not show them to viewers either.

import type { ContainerSpec, Hook, Mount, Service, ServiceSpec, Task, TaskSpec } from "#proto/gen/types.ts";
import type { Scope } from "./scope.ts";

const HIDDEN = "(hidden)";

type Pairs = Record<string, string>;

const hideWords = (words: readonly string[]): string[] => (words.length === 0 ? [] : [HIDDEN]);

/** A list calls this several times for each task, so it copies only what it changes. */
const hidePairs = (pairs: Pairs, isShown?: (label: string) => boolean): Pairs => {
  let hidden: Pairs | undefined;
  for (const key in pairs) if (!isShown?.(`${key}=${pairs[key]}`)) (hidden ??= { ...pairs })[key] = HIDDEN;
  return hidden ?? pairs;
};

const hideHook = (hook: Hook): Hook => ({ ...hook, command: hideWords(hook.command), env: hidePairs(hook.env) });

const hideMount = (mount: Mount): Mount => ({ ...mount, driverOpts: hidePairs(mount.driverOpts), labels: {} });

export type Hiding = {
  service(service: Service): Service;
  task(task: Task): Task;
  /** @param label KEY=VALUE */
  isShown(label: string): boolean;
};

export const hideValues = (scope: Scope): Hiding => {
  /** Clients need these to tell what a policy allows. */
  const isShown = (label: string): boolean => /^(com\.docker|org\.tswarm)\./.test(label) || scope.isTrustedLabel(label);
  const labels = (pairs: Pairs): Pairs => hidePairs(pairs, isShown);

  const container = (spec: ContainerSpec): ContainerSpec => ({
    ...spec,
    command: hideWords(spec.command),
    args: hideWords(spec.args),
    env: hidePairs(spec.env),
    labels: labels(spec.labels),
    mounts: spec.mounts.map(hideMount),
    logging: spec.logging && { ...spec.logging, options: hidePairs(spec.logging.options) },
    health: spec.health && {
      ...spec.health,
      test: [...spec.health.test.slice(0, 1), ...hideWords(spec.health.test.slice(1))],
    },
    postStart: spec.postStart.map(hideHook),
    preStop: spec.preStop.map(hideHook),
    runtimeAnnotations: hidePairs(spec.runtimeAnnotations),
    dockerSettings: "",
  });

  const taskSpec = (spec: TaskSpec | undefined): TaskSpec | undefined =>
    spec?.container ? { ...spec, container: container(spec.container) } : spec;

  const serviceSpec = (spec: ServiceSpec | undefined): ServiceSpec | undefined =>
    spec && {
      ...spec,
      annotations: spec.annotations && { ...spec.annotations, labels: labels(spec.annotations.labels) },
      task: taskSpec(spec.task),
      backups: spec.backups.map((policy) => ({ ...policy, before: hideWords(policy.before) })),
      dockerSettings: undefined,
    };

  return {
    isShown,
    service: (service) => ({
      ...service,
      spec: serviceSpec(service.spec),
      previousSpec: serviceSpec(service.previousSpec),
      // With a digest, one could guess the values.
      unpromoted: undefined,
    }),
    task(task) {
      const { spec, expanded: plain } = task;
      const expanded = plain && { ...plain, env: hidePairs(plain.env), mounts: plain.mounts.map(hideMount) };
      return { ...task, spec: taskSpec(spec), expanded, templateObjects: undefined };
    },
  };
};
