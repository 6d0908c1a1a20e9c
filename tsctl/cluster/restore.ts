import { type Command, Option } from "commander";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { RestoreRepository, RestoreResponse, RestoreStart } from "#proto/gen/node.ts";
import type { Recovery } from "#proto/gen/types.ts";
import { isUnfinished } from "#proto/model/backup.ts";
import { explainOlderState, printChosen } from "#tsctl/backup/chosen-snapshots.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { checkBackup, describeBackup, keyOfBackup } from "#tsctl/cluster/backup-file.ts";
import {
  type DatastoreFlags,
  datastoreHelp,
  newDatastoreOptions,
  readDatastore,
} from "#tsctl/cluster/datastore-flags.ts";
import {
  chosenRepository,
  completeImages,
  missingImageText,
  printRecovery,
  type RepositoryFlags,
  readRecovery,
  repositoryOptions,
  restoreState,
  sendRestore,
} from "#tsctl/cluster/restore-repository.ts";
import { awaitVolumes } from "#tsctl/cluster/restore-volumes.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { awaitRecovery } from "#tsctl/host/await-recovery.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";
import { warn } from "#tsctl/output/control-characters.ts";

type Flags = DatastoreFlags &
  RepositoryFlags & {
    advertiseAddr?: string;
    listenAddr?: string;
    wait?: true;
    inPlace?: true;
    forceNewCluster?: true;
  };
type Outcome = { readonly what: string; readonly answer: RestoreResponse };

const fromBackup = async (cli: Cli, start: RestoreStart, { keyFile }: Flags, path: string): Promise<Outcome> => {
  let unlockKey = "";
  const contents = await checkBackup(
    cli.pieces(path),
    async () => (unlockKey = await keyOfBackup(cli, keyFile)),
    keyFile,
  );
  return { what: describeBackup(contents), answer: await sendRestore(cli, { ...start, unlockKey }, path) };
};

const outcomeOf = (answer: RestoreResponse, source: string): Outcome => {
  const { clusterId, services, networks, nodes, tasks } = answer;
  const contents = `${services} services, ${networks} networks, ${nodes} nodes, ${tasks} tasks`;
  return { what: `cluster ${clusterId} from ${source}: ${contents}`, answer };
};

const fromDatastore = async (cli: Cli, start: RestoreStart, { keyFile }: Flags): Promise<Outcome> => {
  const wanted = "the join token for managers, or with autolock the unlock key";
  const text = await (keyFile === undefined
    ? askSecret(cli, `Enter ${wanted}: `)
    : readTextOf(cli, "--key-file", keyFile));
  if (text === undefined) throw new TswarmError("cancelled", "cancelled");
  if (text.trim() === "") throw fieldError("invalid", "key", "it is empty", `Give ${wanted}`);
  const answer = await sendRestore(cli, { ...start, recoverySecret: text.trim() });
  return outcomeOf(answer, "etcd");
};

const requireRecovery = async (cli: Cli, repository: RestoreRepository): Promise<Recovery> => {
  const recovery = await readRecovery(cli, repository);
  if (recovery !== undefined) return recovery;
  throw fieldError("not_found", "--repository", "the managers have no record of this restore", "See: tsctl status");
};

const awaitData = async (cli: Cli, repository: RestoreRepository): Promise<void> => {
  const recovery = await requireRecovery(cli, repository);
  const restores = (await (await cli.control()).listBackups({})).restores.filter(isUnfinished);
  printChosen(cli, recovery, restores);
  explainOlderState(cli, recovery, restores);
  const missing = await completeImages([cli], repository, recovery);
  printRecovery(cli, recovery, missing);
  warn(cli, ...missing.map(missingImageText));
  // As for volumes, only a failed download fails the command.
  if (missing.some(({ isInUse, snapshot }) => isInUse && snapshot)) cli.exit(1);
  await awaitVolumes(cli);
};

const awaitServices = async (cli: Cli, repository: RestoreRepository, nodeId: string): Promise<void> => {
  const recovery = await requireRecovery(cli, repository);
  const missing = await completeImages([cli], repository, recovery);
  await awaitRecovery(
    cli,
    { recovery, nodeIds: [nodeId], missing },
    {},
    "tsctl host restore for this host and repository",
  );
};

const checkSource = (path: string | undefined, flags: Flags, command: Command): void => {
  if (flags.repository !== undefined) {
    if (path !== undefined) throw fieldError("invalid", "--repository", "a file is given too", "Leave out one of them");
  } else if (
    [flags.allowUnsealed, flags.at, flags.formerSecretFile, flags.secretFile, flags.snapshot, flags.wait].some(
      (flag) => flag !== undefined,
    )
  )
    throw fieldError(
      "invalid",
      "--repository",
      "--allow-unsealed, --at, --former-secret-file, --secret-file, --snapshot and --wait need it",
      "Add --repository URL",
    );
  else if (path === undefined && (flags.datastore === undefined || flags.inPlace))
    command.error("error: missing required argument 'file'", { code: "commander.missingArgument" });
};

const HELP = `
Stop all former managers of the cluster first. Nodes reconnect automatically if they know the address of this
node as that of a manager. On the other nodes run: tsctl cluster join --token TOKEN ADDRESS

With --repository, former nodes that neither connect nor answer pings within 30 s are removed, and their volumes are
restored from their snapshots. Each task waits for its volumes. On blank hosts, use: tsctl host restore

To move a running cluster into etcd or out of it, demote the other managers, make a backup, and restore it with
--in-place. Without --datastore, the state is kept on the managers afterwards.`;

const nextSteps = (address: string, inPlace = false): string =>
  inPlace
    ? 'Add managers with "tsctl node promote".\n'
    : `Nodes that only know the addresses of other managers don't reconnect automatically. On these nodes run:

    tsctl cluster join --token TOKEN ${address}
`;

export const clusterRestore: Verb = (noun, cli) =>
  newDatastoreOptions(repositoryOptions(noun.command("restore")))
    .description("Restore a cluster from a backup, with this node as its only manager")
    .argument(
      "[file]",
      "backup, written by `tsctl cluster backup`. Without it: the state that --repository or --datastore has",
    )
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address of the manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .option(
      "--key-file <file>",
      "file with the key of an encrypted backup or datastore, such as the unlock key (default: ask for the key)",
    )
    .addOption(
      new Option("--in-place", "replace the state of this manager's own cluster, and keep the containers").conflicts([
        "advertiseAddr",
        "listenAddr",
        "repository",
      ]),
    )
    .option(
      "--force-new-cluster",
      "with --in-place, confirm that the other managers or their data in etcd are permanently lost",
    )
    .option(
      "--wait",
      "with --repository, succeed only when the services run with their data, for which they have 10 minutes",
    )
    .addHelpText("after", HELP)
    .action(async (path: string | undefined, flags: Flags, command) => {
      const { advertiseAddr = "", listenAddr = "", inPlace, forceNewCluster } = flags;
      checkSource(path, flags, command);
      const repository = flags.repository === undefined ? undefined : await chosenRepository(cli, flags);
      const datastore = await readDatastore(cli, flags);
      const start = {
        advertiseAddr,
        listenAddr,
        unlockKey: "",
        ...(datastore && { datastore }),
        ...(inPlace && { inPlace, forceNewCluster }),
      };
      const restore = async (): Promise<Outcome> => {
        if (repository !== undefined)
          return outcomeOf(await restoreState(cli, { ...start, repository }, flags.keyFile), repository.url);
        return path === undefined ? fromDatastore(cli, start, flags) : fromBackup(cli, start, flags, path);
      };
      const { what, answer } = await restore();
      cli.out.write(`Restored ${what}
This node (${answer.nodeId}) is now the only manager. Its advertised address is ${answer.advertiseAddr}.

${nextSteps(answer.advertiseAddr, inPlace)}`);
      if (repository !== undefined) cli.out.write("\nFormer nodes whose hosts don't answer are removed in 30 s.\n");
      if (datastore && (path ?? repository) !== undefined) cli.out.write(`\n${datastoreHelp(datastore)}`);
      if (repository === undefined) return;
      await (flags.wait ? awaitServices(cli, repository, answer.nodeId) : awaitData(cli, repository));
    });
