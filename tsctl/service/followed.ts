// A service that a command waits for: whether the wait is over, and why it has failed. Pure.

import { type FollowServiceRequest, RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import { RestartCondition } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { type Asked, hasAsked } from "#tsctl/service/overtaken.ts";

export type Followed = {
  readonly name: string;
  readonly id: string;
  readonly asked: Asked;
  readonly unplaced: number;
  /** Another service of the command needs it to complete. */
  readonly isMigration: boolean;
  readonly awaitsStops: boolean;
  readonly awaitsRotation: boolean;
  readonly ignoresEarlierRollback: boolean;
  readonly accepted: Omit<FollowServiceRequest, "id">;
  /** The settings in which it was no longer as asked when its rollout was over. */
  overtaken?: readonly string[];
  /** The version of its spec at that time. */
  specVersion?: number | undefined;
  /** The last message of the leader. */
  rollout?: ServiceRollout;
  /** The message of an automatic rollback that was seen. It says what the rollback has opened. */
  rollbackMessage?: string;
  /** Its rollout is paused, but continues by itself when the obstacle is gone. */
  resumes?: boolean;
  /** The name of the secret, if what is paused is its rotation. */
  rotatedSecret?: string | undefined;
  /** The remaining monitor time in ms, during which the new tasks must not fail. */
  leftMs: number;
  over: boolean;
};

export const isScaledBesideCanary = ({ asked, rollout }: Followed): boolean =>
  asked.isScaling === true &&
  rollout?.isCanary === true &&
  rollout.running === rollout.desired &&
  !rollout.awaitsRemoval;

export const acceptedWaitWarnings = ({ name, rollout }: Followed): string[] => {
  if (!rollout?.acceptedWait) return [];
  return rollout.desired === 0
    ? [`service ${name} waits for ${rollout.acceptedWait}, so scaling it up may start no replica`]
    : [`service ${name} keeps its former version, because its update waits for ${rollout.acceptedWait}`];
};

export const completionNotes = ({ name, asked, rollout }: Followed): string[] =>
  asked.service.mayComplete && rollout?.completed
    ? [
        `service ${name} has completed, and is not restarted. If it should be, give it a restart policy such as restart: always`,
      ]
    : [];

export const isWorking = (service: Followed, { phase }: ServiceRollout): boolean =>
  phase === RolloutPhase.ROLLOUT_WORKING && !isScaledBesideCanary(service);

/** An automatic rollback has ended the rollout, and it did not just restore what the command has asked for. */
export const isUndone = ({ rollout, asked, specVersion = 0 }: Followed): boolean => {
  if (rollout?.phase !== RolloutPhase.ROLLOUT_ROLLED_BACK) return false;
  // The rollback of a later change says nothing about this one.
  if (hasAsked(asked) && specVersion > asked.service.specVersion + 1) return false;
  return asked.changes.length > 0 || specVersion !== asked.service.specVersion;
};

/** What to do about a paused rollout. */
const adviceAfterPause = ({ name, rollout, asked, resumes, isMigration, rotatedSecret }: Followed): string => {
  const byItself = resumes ? "It continues by itself when that obstacle is gone" : undefined;
  if (rotatedSecret)
    return byItself ?? `If the new secret is wrong, rotate it again: tsctl secret rotate ${rotatedSecret} FILE`;
  if (rollout?.rollingBack) return byItself ?? `To continue it: tsctl service update ${name}`;
  if (asked.service.spec?.task?.restart?.condition === RestartCondition.RESTART_NONE)
    return (
      byItself ??
      `If the job itself is wrong, deploy a corrected version. To run it again: tsctl service update --force ${name}`
    );
  const stack = isMigration ? stackOf(asked.service) : "";
  // The dependents of a migration that is rolled back alone keep waiting for it.
  const rollBack = stack === "" ? `tsctl service rollback ${name}` : `tsctl stack rollback ${stack}`;
  const revert = `To revert it: ${rollBack}`;
  return byItself ? `${byItself}. ${revert}` : revert;
};

const blockedText = (name: string, { running, updated, reasons }: ServiceRollout): string =>
  running > updated
    ? `service ${name} keeps its former version, because its update ${reasons[0]?.error}`
    : `service ${name} can't start: it ${reasons[0]?.error}`;

/** Why the rollout did not succeed. Undefined if it did. */
export const failureOf = (service: Followed): string | undefined => {
  const { name, rollout, overtaken } = service;
  if (overtaken?.length)
    return `the change of service ${name} was replaced or taken back by another one, in ${overtaken.join(", ")}. See: tsctl service inspect --pretty ${name}`;
  const why = rollout?.message ? `: ${rollout.message}` : "";
  const see = `See: tsctl service ps ${name}`;
  const rollbackOrUpdate = rollout?.rollingBack ? "rollback" : "update";
  switch (rollout?.phase) {
    case RolloutPhase.ROLLOUT_FAILED:
      if (rollout.running === rollout.desired && rollout.updated < rollout.running)
        return `service ${name} has tasks that still run with their former secrets or configs. ${see}`;
      if (rollout.acceptedWait)
        return `service ${name} has failed tasks that are not restarted, and its update waits for ${rollout.acceptedWait}. ${see}`;
      return `service ${name} has failed tasks that are not restarted. ${see}. To run them again: tsctl service update --force ${name}`;
    case RolloutPhase.ROLLOUT_PAUSED: {
      // What has prevented the automatic rollback would prevent the command too.
      const advice = why.includes("; no rollback: ") ? "" : `. ${adviceAfterPause(service)}`;
      return `the ${service.rotatedSecret ? "rotation" : rollbackOrUpdate} of service ${name} is paused${why}. ${see}${advice}`;
    }
    case RolloutPhase.ROLLOUT_ROLLED_BACK:
      return isUndone(service) ? `the update of service ${name} was rolled back${why}. ${see}` : undefined;
    case RolloutPhase.ROLLOUT_BLOCKED:
      return blockedText(name, rollout);
    case RolloutPhase.ROLLOUT_REMOVED:
      return `service ${name} was removed`;
    default:
      return undefined;
  }
};

/** A migration whose update is paused may be restarted without end, so it does not block the services that wait for it. */
export const areStranded = (followed: readonly Followed[]): boolean => {
  const { over = [], open = [] } = Object.groupBy(followed, (service) => (service.over ? "over" : "open"));
  const paused = over.filter(({ rollout, resumes }) => rollout?.phase === RolloutPhase.ROLLOUT_PAUSED && !resumes);
  const names = new Set(paused.map(({ name }) => name));
  const waiting = open.filter(({ rollout }) => rollout?.isWaiting);
  const awaitsPaused = ({ asked }: Followed): boolean =>
    asked.service.spec!.dependsOn.some(({ service, completed }) => completed && names.has(service));
  return waiting.length === open.length && waiting.some(awaitsPaused);
};

/** The error for a service that was not waited for any longer. Those in `crashing` keep failing. */
export const givenUpOn = (service: Followed, crashing: readonly Followed[], isEarly: boolean): string | undefined => {
  if (!isEarly) return undefined;
  const { name, rollout } = service;
  if (rollout?.isWaiting && !crashing.includes(service))
    return `service ${name} is not stable yet: it ${rollout.reasons[0]?.error}`;
  const state = crashing.includes(service) ? "keeps failing, and is still being restarted" : "is not stable yet";
  return `service ${name} ${state}. See: tsctl describe service ${name}. To wait longer: tsctl service wait --timeout 10m ${name}`;
};
