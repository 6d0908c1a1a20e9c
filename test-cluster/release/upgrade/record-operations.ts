// The part of a sample that needs 0.3.0: users, backups, and operations that have not ended. Their tasks run on the manager.
// The folder repository/ of the sample is the restic repository.
import { createReadStream, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { Build } from "#test-cluster/release/upgrade/builds.ts";
import type { Site } from "#test-cluster/release/upgrade/record-format-3.ts";
import { type PrintedObjects, RESTIC_SECRET } from "#test-cluster/release/upgrade/sample.ts";

/** As the first process of a container, it ignores SIGTERM. */
const FOREVER = "exec /busybox sleep 9999";

const addUpdates = async ({ tsctl, manager }: Site, shell: string): Promise<void> => {
  const settings = `--constraint node.hostname==${manager} --network dual --update-monitor 3s --stop-grace-period 1s`;
  const create = `service create -q --replicas 2 ${settings} --name`;
  await tsctl("network create --ipv6 dual");
  await Promise.all([
    tsctl(`${create} tried --canary share=20%,for=1h,promote=manual ${shell}`, FOREVER),
    tsctl(`${create} failing --restart-delay 1h ${shell}`, `[ -z "$NEW" ] && ${FOREVER}`),
    tsctl(`${create} blocked ${shell}`, FOREVER),
  ]);
  for (const name of ["tried", "failing"]) await tsctl(`service update -d --env-add NEW=1 ${name}`);
  await tsctl("service update -d --reserve-cpu 500 blocked");
  const statusOf = async (name: string) => JSON.parse(await tsctl(`service inspect ${name}`))[0].updateStatus;
  await eventually("the canary runs", 30_000, async () => Boolean((await statusOf("tried")).canary.observedSince));
  for (const name of ["failing", "blocked"])
    await eventually(`${name} is paused`, 60_000, async () => (await statusOf(name)).state.endsWith("paused"));
};

/** The move stays in the phase in which it waits for the old task to end. */
const addBackupsAndMove = async (site: Site, shell: string, repository: string): Promise<void> => {
  const { hosts, tsctl, worker } = site;
  const variables = join(hosts.layout.dir, "restic.env");
  writeFileSync(variables, RESTIC_SECRET);
  await tsctl("secret create restic", variables);
  await tsctl(`cluster update --backup-repository ${repository} --backup-secret restic --backup-schedule`, "0 0 1 6 *");
  const db = "--name db --stop-grace-period 1h --update-monitor 1s --mount type=volume,source=rows,target=/files";
  await tsctl(`node update --availability pause ${worker}`);
  await tsctl(`service create -q ${db} ${shell}`, `echo kept > /files/file; ${FOREVER}`);
  await tsctl(`node update --availability active ${worker}`);
  await tsctl("backup now rows");
  await tsctl("backup now");
  await tsctl(`volume move -d rows --to ${worker}`);
  const isStopping = async (): Promise<boolean> =>
    (await tsctl("service ps db --format {{.DesiredState}}")).includes("Shutdown");
  await eventually("the move stops the task", 30_000, isStopping);
};

/** @param shell the image and the command that runs a script */
export const addOperations = async (site: Site, shell: string, sample: string): Promise<void> => {
  await site.tsctl("user create ci --role deployer --stack shop-* --allow-network backend --expires 90d");
  await site.tsctl("user create sam --role viewer");
  await site.tsctl("cluster viewer create wall");
  await Promise.all([addUpdates(site, shell), addBackupsAndMove(site, shell, join(sample, "repository"))]);
};

/** No command prints all tables whole. So the sources of the recorded commit read them from its backup. */
export const readTables = async ({ root }: Build, backup: string, unlockKey: string): Promise<PrintedObjects> => {
  const folder = ["store/backup-file", "backup"].map((path) => join(root, "control-plane", path)).find(existsSync);
  const { decodeBackup, openBackup } = await import(`${folder}/format.ts`);
  const { stateOf } = await import(`${folder}/contents.ts`);
  const { plain } = await import(`${root}/tsctl/output/plain.ts`);
  const state = stateOf(openBackup(await decodeBackup(createReadStream(backup)), unlockKey));
  const { TABLE_NAMES } = await import(`${root}/control-plane/state/tables.ts`);
  return Object.fromEntries(TABLE_NAMES.map((table: string) => [table, plain([...state.all(table)])]));
};
