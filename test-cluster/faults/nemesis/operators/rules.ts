// The rules of the simulated operators, for the evidence of a real run. They call no code of the product.

import type { Command, Container, Evidence, Sample } from "#test-cluster/faults/nemesis/operators/evidence.ts";
import { RULES, type Rule } from "#test-cluster/simulators/operators/rules.ts";

/** A case to which a rule applies. It has a text if it violates the rule. */
type Verdict = string | undefined;
type Check = (evidence: Evidence) => Verdict[];

/** A container makes a note every second, and its first one a moment after its start. */
const NOTE_MS = 2_000;
/** The scheduler places a task within this time if a node is available. */
const PLACEMENT_MS = 5_000;
/** A task that is created so soon after a change may have been planned before it. */
const IN_FLIGHT_MS = 1_000;
const FINDING_MS = 60_000;

const DATABASE = "shop_db";
const MIGRATION = "shop_migrate";

const clock = (time: number): string => new Date(time).toISOString().slice(11, 23);
const nameOf = ({ service, slot }: Container): string => `${service}.${slot}`;
const describe = (container: Container): string =>
  `${nameOf(container)} (task ${container.taskId} on ${container.node}, started at ${clock(container.startedAt)})`;
const quote = ({ line, startedAt }: Command): string => `\`tsctl ${line}\` of ${clock(startedAt)}`;

const runsAt = ({ startedAt, lastSeenAt }: Container, time: number): boolean => startedAt <= time && time <= lastSeenAt;

/** The samples of a period, with the last one before it and the first one after it. */
const samplesAround = (samples: readonly Sample[], from: number, to: number): readonly Sample[] => {
  const first = samples.findLastIndex(({ endedAt }) => endedAt < from);
  const last = samples.findIndex(({ startedAt }) => startedAt > to);
  return samples.slice(Math.max(first, 0), last === -1 ? undefined : last + 1);
};

const succeeded = ({ commands }: Evidence): Command[] => commands.filter(({ code }) => code === 0);

/**
 * Whether the running containers were as wanted at some time during the command. Another command may end what this one has
 * reached, just before it exits. Containers on a silent node don't count against it, because nobody can stop them.
 */
const wasTrue = (
  { containers, samples }: Evidence,
  { startedAt, endedAt }: Command,
  isOutdated: (container: Container) => boolean,
  isEnough: (current: readonly Container[]) => boolean,
): boolean => {
  const changes = containers.flatMap((container) => [container.startedAt, container.lastSeenAt + 1]);
  const times = [startedAt, ...changes.filter((time) => time > startedAt && time <= endedAt)];
  const silent = samplesAround(samples, startedAt, endedAt).flatMap((sample) => sample.silent);
  return times.some((time) => {
    const running = containers.filter((container) => runsAt(container, time));
    const staysOutdated = running.some((container) => isOutdated(container) && !silent.includes(container.node));
    return !staysOutdated && isEnough(running.filter((container) => !isOutdated(container)));
  });
};

/** The replacement of a stopped container finds no node, although nothing has happened to the node of that container. */
const replaced: Check = ({ containers, samples, createdAt }) =>
  containers
    .filter(({ wasStopped }) => wasStopped)
    .map((container) => {
      const { service, slot, node, lastSeenAt: stoppedAt } = container;
      const later = samples.find(({ startedAt }) => startedAt >= stoppedAt + PLACEMENT_MS);
      const task = later?.unplaced.find((unplaced) => unplaced.service === service && unplaced.slot === slot);
      // A task that is younger than the stop belongs to a later change.
      if (later === undefined || task === undefined || createdAt[task.id]! > stoppedAt) return undefined;
      const period = samplesAround(samples, createdAt[task.id]!, later.startedAt - 1);
      if (period.some(({ active }) => !active.includes(node))) return undefined;
      // Nobody can foresee that a node becomes degraded. That it is degraded already is known before the stop.
      if (new Set(period.map(({ degraded }) => degraded.includes(node))).size > 1) return undefined;
      return `${describe(container)} was stopped at ${clock(stoppedAt)}, and its replacement waits: ${task.error}`;
    });

/** A volume keeps its first mark and all records, and exists only on the node where it got that mark. */
const data: Check = ({ containers, folders }) => {
  const uses = containers.flatMap((container) => container.mounts.map((mount) => ({ container, ...mount })));
  return [...Map.groupBy(uses, ({ volume }) => volume)].flatMap(([volume, [first, ...later]]) => {
    const { marked: mark, container: creator } = first!;
    const starts = later.map(({ container, found }) =>
      found === mark ? undefined : `${describe(container)} found ${volume} ${found ? "with another mark" : "empty"}`,
    );
    const copies = folders.filter((folder) => folder.volume === volume);
    const original = copies.find((folder) => folder.node === creator.node && folder.mark === mark);
    if (original === undefined) return [...starts, `${creator.node} has lost the mark of ${volume}`];
    const others = copies.filter((folder) => folder !== original);
    const kept = new Set(original.records);
    const lost = [first!, ...later].flatMap(({ records }) => records).filter((record) => !kept.has(record));
    return [
      ...starts,
      ...others.map(({ node }) => `${node} has a volume ${volume}, but the data is on ${creator.node}`),
      lost.length === 0 ? undefined : `${volume} on ${creator.node} lacks ${lost.length} records, such as ${lost[0]}`,
    ];
  });
};

/** Each service is judged by itself, because another command may change one while this command waits for the other. */
const released: Check = (evidence) =>
  succeeded(evidence).flatMap((command) =>
    Object.entries(command.releases?.replicas ?? {}).map(([service, replicas]) => {
      const { release } = command.releases!;
      const isOutdated = (container: Container): boolean =>
        container.service === service && container.release !== release;
      const isEnough = (current: readonly Container[]): boolean =>
        new Set(current.filter((container) => container.service === service).map(nameOf)).size >= replicas;
      if (wasTrue(evidence, command, isOutdated, isEnough)) return undefined;
      return `${quote(command)} succeeded, but ${service} did not run ${release}`;
    }),
  );

const rotated: Check = (evidence) =>
  succeeded(evidence)
    .filter(({ password }) => password !== undefined)
    .map((command) => {
      const isOutdated = ({ password }: Container): boolean => password !== "" && password !== command.password;
      const isEnough = (current: readonly Container[]): boolean => current.some(({ password }) => password !== "");
      if (wasTrue(evidence, command, isOutdated, isEnough)) return undefined;
      return `${quote(command)} succeeded, but not all containers had ${command.password}`;
    });

const done: Check = (evidence) => [...released(evidence), ...rotated(evidence)];

const drained: Check = (evidence) =>
  succeeded(evidence).flatMap((command) => {
    const { drains: node, startedAt, endedAt, out, err } = command;
    const isUndone = evidence.commands.some(
      (other) => other.activates === node && other.startedAt < endedAt && other.endedAt > startedAt,
    );
    if (node === undefined || isUndone) return [];
    const leaving = evidence.containers.filter((container) => container.node === node && runsAt(container, startedAt));
    return leaving.map((container) => {
      if (container.lastSeenAt > endedAt) return `${quote(command)} succeeded, but ${describe(container)} still ran`;
      const staysDown = container.wasStopped && container.mounts.length > 0;
      if (!staysDown || (out + err).includes(nameOf(container))) return undefined;
      return `${quote(command)} did not say that ${nameOf(container)} stays down`;
    });
  });

/**
 * A value is retired once a rotation has taken effect that began after this value had taken effect. Deployments retire none
 * here, because the shop's secret is external.
 */
const secret: Check = ({ commands, containers, createdAt }) => {
  const effectiveAt = (password: string): number => {
    const firstUse = containers.find((container) => container.password === password)?.startedAt;
    const success = commands.find((command) => command.password === password && command.code === 0)?.endedAt;
    return Math.min(firstUse ?? Number.POSITIVE_INFINITY, success ?? Number.POSITIVE_INFINITY);
  };
  const rotations = commands.flatMap(({ password, startedAt }) =>
    password === undefined ? [] : [{ password, startedAt, effectiveAt: effectiveAt(password) }],
  );
  return containers.flatMap((container) => {
    const created = createdAt[container.taskId];
    if (container.password === "" || created === undefined) return [];
    const since = effectiveAt(container.password);
    const newer = rotations.find((next) => next.startedAt > since && next.effectiveAt + IN_FLIGHT_MS < created);
    return [newer && `${describe(container)} got ${container.password}, which ${newer.password} had replaced`];
  });
};

const open: Check = ({ samples, commands }) =>
  samples.slice(1).flatMap((after, index) => {
    const before = samples[index]!;
    const suspects = commands.filter(
      ({ startedAt, endedAt }) => startedAt < after.endedAt && endedAt > before.startedAt,
    );
    const isAllowed = suspects.some(({ line }) => line.includes("--allow-opening"));
    return before.closed
      .filter((service) => after.open.includes(service))
      .map((service) => (isAllowed ? undefined : `${service} has lost allow_from at ${clock(after.endedAt)}`));
  });

/** Another command may stop the database between the creation of the task and its start. */
const migration: Check = ({ containers, createdAt }) =>
  containers
    .filter(({ service, taskId }) => service === MIGRATION && taskId in createdAt)
    .map((container) => {
      const databases = containers.filter(
        ({ service, password }) => service === DATABASE && password === container.password,
      );
      const since = createdAt[container.taskId]! - NOTE_MS;
      if (databases.some(({ startedAt, lastSeenAt }) => startedAt <= container.startedAt && lastSeenAt >= since))
        return undefined;
      return `${describe(container)} started, but no database had its password ${container.password}`;
    });

const repeated: Check = ({ commands }) =>
  commands
    .filter(({ repairs }) => repairs)
    .map((command) => (command.code === 0 ? undefined : `${quote(command)} failed again: ${command.err.trim()}`));

const silent: Check = ({ commands, samples }) =>
  commands
    .filter(({ line }) => line === "status")
    .flatMap((status) => {
      const from = status.startedAt - FINDING_MS;
      const [first, ...others] = samplesAround(samples, from, status.endedAt);
      if (first === undefined || first.endedAt >= from) return [];
      const tasks = first.unplaced.filter(({ id }) =>
        others.every(({ unplaced }) => unplaced.some((t) => t.id === id)),
      );
      const dependents = first.waiting.filter((service) => others.every(({ waiting }) => waiting.includes(service)));
      // One finding stands for all services that fail for the same reason, and names only the first.
      const sharesFinding = (service: string): boolean =>
        status.out.includes("for the same reason") &&
        [first, ...others].some(({ unplaced }) =>
          unplaced.some((task) => task.service === service && task.error !== "" && status.out.includes(task.error)),
        );
      return [...tasks.map(({ service }) => service), ...dependents].map((service) =>
        status.out.includes(service) || sharesFinding(service)
          ? undefined
          : `${quote(status)} says nothing of ${service}`,
      );
    });

const CHECKS = {
  replaced,
  data,
  done,
  drained,
  secret,
  open,
  migration,
  repeated,
  silent,
} satisfies Partial<Record<Rule, Check>>;

/** A run proves nothing unless all of this has happened. The shop's first deployment doesn't count. */
const gapsOf = (evidence: Evidence): string[] => {
  const mounts = evidence.containers.flatMap((container) => container.mounts);
  const deployments = succeeded(evidence).filter(({ line }) => line.startsWith("stack deploy"));
  const needs = {
    "no deployment has succeeded after the first one": deployments.length > 1,
    "no rotation has succeeded": rotated(evidence).length > 0,
    "no migration was judged": migration(evidence).length > 0,
    "no container has written to a volume": mounts.some(({ records }) => records.length > 0),
    "no container has found the data of an earlier one": mounts.some(({ found }) => found !== ""),
  };
  return Object.entries(needs).flatMap(([gap, isMet]) => (isMet ? [] : [`the run checked too little: ${gap}`]));
};

export type Judgement = {
  readonly problems: readonly string[];
  /** For each rule, the number of cases to which it applied. */
  readonly cases: Readonly<Record<string, number>>;
};

export const judge = (evidence: Evidence): Judgement => {
  const problems: string[] = [];
  const cases: Record<string, number> = {};
  for (const rule of Object.keys(CHECKS) as (keyof typeof CHECKS)[]) {
    const verdicts = CHECKS[rule](evidence);
    cases[rule] = verdicts.length;
    for (const verdict of verdicts) if (verdict !== undefined) problems.push(`${RULES[rule]}: ${verdict}`);
  }
  return { problems: [...problems, ...gapsOf(evidence)], cases };
};
