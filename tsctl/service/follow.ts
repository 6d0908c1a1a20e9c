// Shows the progress of services until their rollouts are over. The leader decides when that is, except for
// services that are restarted without end (crash-loops.ts).

import { TswarmError, undefinedIfMissing } from "#base/errors.ts";
import { acrossLeaders, retried, streamEnded } from "#client/retry.ts";
import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { shownStatusOf, showsRotation } from "#proto/model/service.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import type { Cli } from "#tsctl/cli.ts";
import { escapeLine, warn, writeLine } from "#tsctl/output/control-characters.ts";
import { renderError } from "#tsctl/output/errors.ts";
import { isVerifying, lineDisplay, progressLines, summaryLine } from "#tsctl/output/progress.ts";
import { createCrashLoops } from "#tsctl/service/crash-loops.ts";
import {
  acceptedWaitWarnings,
  areStranded,
  completionNotes,
  type Followed,
  failureOf,
  givenUpOn,
  isScaledBesideCanary,
  isUndone,
  isWorking,
} from "#tsctl/service/followed.ts";
import { type Asked, hasAsked, overtakenIn, wasStoppedEarly } from "#tsctl/service/overtaken.ts";
import { excusedOf } from "#tsctl/service/unplaced.ts";
import { untilStopped } from "#tsctl/service/until-stopped.ts";
import { pausedText } from "#tsctl/service/update-status.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

export type FollowOptions = TimeoutOption & {
  readonly quiet?: boolean | undefined;
  /** Also wait for the runs of jobs with a schedule. Changes of these jobs need no waiting: they apply to the next run. */
  readonly includesRuns?: boolean;
  /** Also wait until former tasks have stopped. */
  readonly stopped?: boolean;
};

type Excuses = {
  /** By the id of a service: so many of its replicas are not waited for. */
  readonly unplaced?: ReadonlyMap<string, number> | undefined;
  /** An automatic rollback from before the command is no failure. */
  readonly ignoresEarlierRollback?: boolean;
  /** If an update was paused before the command, tasks of any version will do. */
  readonly acceptsEarlierPause?: boolean;
  /** They also do while an update waits for a service that has failed. */
  readonly acceptsFailedWait?: boolean;
  /** Only the rotation of secrets counts, and not an update that is held back beside it. */
  readonly awaitsRotation?: boolean;
};

/** A rollout that is not over before the timeout counts as failed. "overtaken": another change has replaced the command's own. */
export type FollowOutcome = "stable" | "failed" | "overtaken" | "interrupted";

const pausedVersionOf = (service: Service): number | undefined =>
  pausedText(service) === undefined ? undefined : service.specVersion;

const excused = ({ rollout, asked, unplaced }: Followed): number =>
  rollout ? excusedOf(rollout, asked.service, unplaced) : 0;

/** Resolves when the rollout is over or `signal` is aborted. Calls `changed` after each change of `service`. */
const followOne = async (cli: Cli, service: Followed, changed: () => void, signal: AbortSignal): Promise<void> => {
  const stop = new AbortController();
  signal.addEventListener("abort", () => stop.abort(), { once: true });
  let count = new AbortController();
  let isFinal = false;
  /** The phase of a message becomes final if no other message replaces it until the monitor time has passed. */
  const countDown = async (rollout: ServiceRollout, { signal: replaced }: AbortController): Promise<void> => {
    const until = cli.monotonic() + rollout.stableInMs;
    while (!replaced.aborted) {
      service.leftMs = Math.max(0, until - cli.monotonic());
      isFinal = service.leftMs === 0 && (!isWorking(service, rollout) || excused(service) > 0);
      if (isFinal) stop.abort();
      else changed();
      if (service.leftMs === 0) return;
      const seconds = Math.ceil(service.leftMs / 1_000);
      await cli.sleep(cli.out.isTTY ? service.leftMs - (seconds - 1) * 1_000 : service.leftMs, replaced);
    }
  };
  const rollouts = acrossLeaders(cli, stop.signal, async function* (control) {
    try {
      yield* control.followService({ id: service.id, ...service.accepted }, { signal: stop.signal });
    } finally {
      // Stop the countdown with the stream. Otherwise a task could fail unnoticed before the monitor time has passed.
      count.abort();
    }
    throw streamEnded("the rollout");
  });
  for await (const sent of rollouts) {
    const own = (service.awaitsRotation && sent.rotation) || sent;
    const rollout = service.awaitsStops ? untilStopped(own) : own;
    count.abort();
    count = new AbortController();
    service.rollout = rollout;
    if (rollout.rollingBack && rollout.message !== "") service.rollbackMessage = rollout.message;
    void countDown(rollout, count);
  }
  if (!isFinal) return;
  await compareWithAsked(cli, service);
  await explainPause(cli, service);
  service.over = true;
  changed();
};

const readService = async (cli: Cli, id: string): Promise<Service | undefined> =>
  (await retried(cli, async () => undefinedIfMissing((await cli.control()).getService({ ref: id }))))?.service;

const explainPause = async (cli: Cli, service: Followed): Promise<void> => {
  const now = service.rollout?.phase === RolloutPhase.ROLLOUT_PAUSED ? await readService(cli, service.id) : undefined;
  const rotation = now && (service.awaitsRotation || showsRotation(now)) ? now.rotation : undefined;
  service.resumes = (rotation?.status ?? (now && shownStatusOf(now)))?.resumeMessage !== undefined;
  service.rotatedSecret = rotation?.secret;
};

const compareWithAsked = async (cli: Cli, service: Followed): Promise<void> => {
  const { asked, id } = service;
  const mayBeEarlier = service.ignoresEarlierRollback && service.rollout?.phase === RolloutPhase.ROLLOUT_ROLLED_BACK;
  if (!hasAsked(asked) && !mayBeEarlier) return;
  const now = await readService(cli, id);
  service.specVersion = now?.specVersion;
  if (!hasAsked(asked) || isUndone(service)) return;
  service.overtaken = now && overtakenIn(asked, now);
  if (now && !service.overtaken?.length && wasStoppedEarly(asked, now, service.rollout?.desired))
    service.overtaken = ["replicas"];
};

/**
 * Somebody may have changed a stable service while the command waited for the others. Returns those that are still as asked,
 * but get new tasks.
 */
const restlessOf = async (cli: Cli, followed: readonly Followed[]): Promise<Followed[]> => {
  const areStable = (): boolean => followed.every((service) => service.over && failureOf(service) === undefined);
  if (followed.length === 1 || !areStable()) return [];
  const before = followed.map(({ specVersion }) => specVersion);
  await Promise.all(followed.map((service) => compareWithAsked(cli, service)));
  return areStable() ? followed.filter(({ specVersion }, i) => specVersion !== before[i]) : [];
};

const reportReasons = (cli: Cli, rollout: ServiceRollout | undefined): void => {
  for (const { error, slots } of rollout?.reasons ?? [])
    writeLine(cli.err, `  ${slots} ${slots === 1 ? "task" : "tasks"}: ${withoutTaskPrefix(error)}`);
};

/** Services that wait for others don't count. */
const isFailing = ({ over, rollout }: Followed): boolean => !over && rollout !== undefined && rollout.failing > 0;

const helpLine = ({ name }: Followed): string =>
  `help: See \`tsctl describe service ${name}\`. Ctrl-C ends only this display`;

const describeMissing = ({ name, rollout }: Followed): string => {
  if (rollout === undefined) return name;
  return summaryLine(name, rollout, isVerifying(rollout) ? "verifying" : "");
};

/**
 * Shows the progress of several services until all their rollouts are over. Sets exit code 1 if one failed, was paused
 * or was rolled back, and without a timeout also if one keeps failing. Ctrl-C and the timeout end only the display.
 */
export const followServices = (
  cli: Cli,
  services: readonly Service[],
  options: FollowOptions & Excuses,
): Promise<FollowOutcome> =>
  followChanged(
    cli,
    services.map((service) => ({ service, changes: [], isWhole: false })),
    options,
  );

/** Like `followServices`. Also sets exit code 1 if a service ends up with another spec than the command has asked for. */
export const followChanged = async (
  cli: Cli,
  given: readonly Asked[],
  options: FollowOptions & Excuses,
): Promise<FollowOutcome> => {
  const services = given.filter(({ service }) => options.includesRuns || service.runs === undefined);
  const waiting = startWaiting(cli, options);
  const display = options.quiet ? { show: () => {} } : lineDisplay(cli.out);
  const dependencies = services.flatMap(({ service }) => service.spec?.dependsOn ?? []);
  const migrations = new Set(dependencies.flatMap(({ service, completed }) => (completed ? service : [])));
  const followed = services.map(
    (asked): Followed => ({
      id: asked.service.id,
      name: objectName(asked.service),
      asked,
      unplaced: options.unplaced?.get(asked.service.id) ?? 0,
      isMigration: migrations.has(objectName(asked.service)),
      awaitsStops: options.stopped === true,
      awaitsRotation: options.awaitsRotation === true,
      ignoresEarlierRollback: options.ignoresEarlierRollback === true,
      accepted: {
        acceptedPause: options.acceptsEarlierPause ? pausedVersionOf(asked.service) : undefined,
        acceptsFailedWait: options.acceptsFailedWait,
      },
      leftMs: 0,
      over: false,
    }),
  );
  const [only] = followed.length === 1 ? followed : [];
  /** The help stays with one service, because that of a crash loop fails only part of the time. */
  let failing: Followed | undefined;
  const show = (): void => {
    if (failing === undefined || failing.over) failing = followed.find(isFailing);
    const lines = only?.rollout
      ? progressLines(only.rollout, verifyLine(cli, only))
      : followed.flatMap((service) => (service.rollout ? [severalLine(service)] : []));
    display.show([...lines, ...(failing ? [helpLine(failing)] : [])]);
  };
  const crashLoops = createCrashLoops<Followed>();
  let crashing: readonly Followed[] = [];
  let isStranded = false;
  const changed = (): void => {
    show();
    if (options.timeout !== undefined || waiting.signal.aborted) return;
    crashing = crashLoops(
      followed.filter(({ over }) => !over),
      cli.monotonic(),
    );
    isStranded = areStranded(followed);
    if (crashing.length > 0 || isStranded) waiting.stop();
  };
  try {
    for (let open = followed; open.length > 0; open = await restlessOf(cli, followed)) {
      for (const service of open) service.over = false;
      if (waiting.signal.aborted) break;
      await Promise.all(open.map((service) => followOne(cli, service, changed, waiting.signal)));
    }
  } finally {
    waiting.stop();
  }
  // What keeps failing may be the version of a later change.
  for (const service of crashing) {
    await compareWithAsked(cli, service);
    if (service.overtaken?.length) service.over = true;
  }
  for (const service of followed) {
    const failure = service.over ? failureOf(service) : givenUpOn(service, crashing, isStranded || crashing.length > 0);
    const { name, rollbackMessage, over, overtaken, rollout } = service;
    const isInFailure = over && !overtaken?.length && rollout?.message === rollbackMessage;
    if (rollbackMessage !== undefined && !isInFailure)
      warn(cli, `a rollback of service ${name} has begun: ${rollbackMessage}`);
    if (over && isScaledBesideCanary(service))
      warn(cli, `service ${name} keeps its stable version until the canary is promoted`);
    if (over && failure === undefined) warn(cli, ...acceptedWaitWarnings(service), ...completionNotes(service));
    if (over && excused(service) > 0)
      warn(cli, `not waiting for the tasks of ${name} that had no node. See: tsctl service ps ${name}`);
    if (service.over && failure === undefined) continue;
    if (rollout?.phase !== RolloutPhase.ROLLOUT_BLOCKED && !overtaken?.length) reportReasons(cli, service.rollout);
    if (failure !== undefined) cli.err.write(renderError(new TswarmError("conflict", failure)));
  }
  const missing = followed.filter(({ over }) => !over);
  const names = missing.map(({ name }) => name).join(" ");
  const early =
    missing.length > 0
      ? waiting.reportEarlyEnd(missing.map(describeMissing).join(", "), `tsctl service wait ${names}`)
      : undefined;
  const hasFailed = crashing.length > 0 || followed.some((service) => service.over && failureOf(service) !== undefined);
  if (hasFailed) cli.exit(1);
  if (early === "interrupt") return "interrupted";
  if (followed.some(({ overtaken }) => overtaken?.length)) return "overtaken";
  return hasFailed || early === "timeout" ? "failed" : "stable";
};

const verifyLine = (cli: Cli, service: Followed): string => {
  const { name, rollout, leftMs, over } = service;
  if (over)
    return failureOf(service) === undefined && excused(service) === 0 ? `verify: Service ${name} converged` : "";
  if (rollout === undefined || !isVerifying(rollout) || leftMs === 0) return "";
  const seconds = Math.ceil(leftMs / 1_000);
  // Without a terminal, each change prints a new line. Leave out the seconds there.
  const time = cli.out.isTTY ? `${seconds} second${seconds === 1 ? "" : "s"} ` : "";
  return `verify: Waiting ${time}to verify that tasks are stable...`;
};

const severalLine = (service: Followed): string => {
  const { name, rollout, over } = service;
  if (over && excused(service) > 0) return summaryLine(name, rollout!, "the others have no node");
  if (over) return summaryLine(name, rollout!, failureOf(service) === undefined ? "converged" : "failed");
  if (isVerifying(rollout!)) return summaryLine(name, rollout!, "verifying");
  const [reason] = rollout!.reasons;
  return summaryLine(name, rollout!, escapeLine(withoutTaskPrefix(reason?.error ?? rollout!.progress)));
};
