// `tsctl volume restore --snapshot` and `--cancel`.

import { TswarmError } from "#base/errors.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import { RestartCondition, RestorePhase, type Service, type VolumeRestore } from "#proto/gen/types.ts";
import { BY_TIME, isUnfinished, seriesText } from "#proto/model/backup.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isJob, isPaused, isRollingOut } from "#proto/model/service.ts";
import { undoneBy, undoneWarnings } from "#proto/model/undone-migration.ts";
import { followRestores } from "#tsctl/backup/follow-restores.ts";
import { snapshotText } from "#tsctl/backup/snapshot-time.ts";
import type { Cli } from "#tsctl/cli.ts";
import { askTime, parseTime } from "#tsctl/flags/time.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { followServices } from "#tsctl/service/follow.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

export type SnapshotOptions = TimeoutOption & {
  snapshot?: string;
  at?: string;
  node?: string;
  cancel?: true;
  force?: true;
  detach?: true;
};

const staysStopped = ({ spec }: Service): boolean =>
  !isJob(spec) && spec?.task?.restart?.condition === RestartCondition.RESTART_NONE;

const unfinishedText = (name: string, phase: RolloutPhase): string => {
  const remedy = phase === RolloutPhase.ROLLOUT_FAILED ? `. To run it again: tsctl service update --force ${name}` : "";
  return `${name} has not completed. Its next attempt gets the restored files${remedy}`;
};

const printKept = async (cli: Cli, { keptAs, replacedNodeIds }: VolumeRestore): Promise<void> => {
  const { nodes } = await (await cli.control()).listNodes({ filters: [] });
  const down = nodes.flatMap(({ node }) => (node && replacedNodeIds.includes(node.id) && isLost(node) ? node : []));
  for (const name of down.map(nodeName))
    writeLine(cli.err, `The former files are on ${name}, which is down. If it returns, it keeps them as ${keptAs}`);
  if (down.length > 0) return;
  writeLine(cli.err, `The former files are kept. To delete them: tsctl volume rm ${keptAs}`);
  writeLine(cli.err, `To go back: tsctl backup now ${keptAs}, and restore that snapshot with --force`);
};

/** Resolves when the services with the volume run again, except for jobs, migrations and those that may not be restarted. */
export const restoreSnapshot = async (cli: Cli, name: string, options: SnapshotOptions): Promise<void> => {
  const { snapshot = "", cancel = false, force = false, detach, timeout } = options;
  const timeOf = options.at === undefined ? undefined : parseTime(options.at, "--at");
  const byTime = timeOf && { snapshot: BY_TIME, at: timeOf(await askTime(cli)) };
  const control = await cli.control();
  const node = await resolveSelf(cli, options.node ?? "");
  const { restores } = await control.restoreVolume({ name, snapshot, node, cancel, force, ...byTime });
  if (cancel)
    for (const { series, message } of restores) writeLine(cli.err, `the restore of ${seriesText(series)}: ${message}`);
  else writeLine(cli.err, `Restoring ${name} from ${snapshotText(restores[0]!.snapshot, restores[0]!.snapshotAt)}`);
  if (cancel || detach) return writeLine(cli.out, name);
  const waiting = startWaiting(cli, { timeout });
  const [ended] = (await followRestores(cli, [restores[0]!.id], waiting.signal).finally(waiting.stop)) ?? [];
  if (ended === undefined)
    return void waiting.reportEarlyEnd(`the restore of ${name}`, "tsctl events --filter type=restore");
  if (ended.phase === RestorePhase.RESTORE_FAILED || isUnfinished(ended))
    throw new TswarmError("conflict", `the restore of ${name} has failed: ${ended.message}`);
  if (ended.keptAs !== "") await printKept(cli, ended);
  const { services } = await control.listServices({ filters: [] });
  for (const { service } of services)
    if (service && ended.series in undoneBy(service)) warn(cli, ...undoneWarnings(service));
  const users = services.flatMap(({ service }) => (service && ended.serviceIds.includes(service.id) ? service : []));
  for (const service of users.filter(staysStopped).map(objectName))
    writeLine(
      cli.err,
      `${service} has the restart condition none. To run it again: tsctl service update --force ${service}`,
    );
  const isAwaited = (user: Service): boolean =>
    services.some(({ service }) =>
      service!.spec!.dependsOn.some((each) => each.completed && each.service === objectName(user)),
    );
  const { migrations = [], restarted = [] } = Object.groupBy(
    users.filter((service) => !staysStopped(service)),
    (service) => (isJob(service.spec) || isAwaited(service) ? "migrations" : "restarted"),
  );
  for (const { service, rollout } of services)
    if (migrations.includes(service!) && service!.runs === undefined && rollout!.completed < rollout!.desired)
      warn(cli, unfinishedText(objectName(service!), rollout!.phase));
  const updated = restarted.filter((service) => isRollingOut(service) && !service.blocked);
  for (const service of updated) {
    const [user, { waitsFor }] = [objectName(service), service];
    const wait = waitsFor
      ? `The update of ${user} waits for ${waitsFor}`
      : `The command waits for the update of ${user}`;
    writeLine(cli.err, `${wait}. See: tsctl service ps ${user}`);
  }
  const paused = restarted.filter(({ updateStatus }) => updateStatus && isPaused(updateStatus.state));
  for (const service of paused.map(objectName))
    writeLine(
      cli.err,
      `The files are restored, but an earlier update of ${service} stays paused. To repeat it: tsctl service update --force ${service}`,
    );
  if (restarted.length > 0)
    await followServices(cli, restarted, {
      timeout,
      quiet: true,
      ignoresEarlierRollback: true,
      acceptsEarlierPause: true,
      acceptsFailedWait: true,
    });
  writeLine(cli.out, name);
};
