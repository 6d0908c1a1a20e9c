import { type Command, Option } from "commander";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { RestorePiece, RestoreResponse, RestoreStart } from "#proto/gen/node.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { checkBackup, describeBackup, keyOfBackup } from "#tsctl/cluster/backup-file.ts";
import {
  type DatastoreFlags,
  datastoreHelp,
  newDatastoreOptions,
  readDatastore,
} from "#tsctl/cluster/datastore-flags.ts";
import { awaitVolumes } from "#tsctl/cluster/restore-volumes.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";

type Flags = DatastoreFlags & {
  advertiseAddr?: string;
  listenAddr?: string;
  keyFile?: string;
  repository?: string;
  secretFile?: string;
  snapshot?: string;
  inPlace?: true;
  forceNewCluster?: true;
};
type Outcome = { readonly what: string; readonly answer: RestoreResponse };

const send = async (cli: Cli, start: RestoreStart, path?: string): Promise<RestoreResponse> => {
  const pieces = async function* (): AsyncGenerator<RestorePiece> {
    yield { piece: { $case: "start", value: start } };
    if (path === undefined) return;
    for await (const data of cli.pieces(path)) yield { piece: { $case: "data", value: Buffer.from(data) } };
  };
  return (await cli.local()).restore(pieces());
};

const fromBackup = async (cli: Cli, start: RestoreStart, { keyFile }: Flags, path: string): Promise<Outcome> => {
  let unlockKey = "";
  const contents = await checkBackup(
    cli.pieces(path),
    async () => (unlockKey = await keyOfBackup(cli, keyFile)),
    keyFile,
  );
  return { what: describeBackup(contents), answer: await send(cli, { ...start, unlockKey }, path) };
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
  const answer = await send(cli, { ...start, recoverySecret: text.trim() });
  return outcomeOf(answer, "etcd");
};

const fromRepository = async (cli: Cli, start: RestoreStart, flags: Flags, url: string): Promise<Outcome> => {
  const { secretFile, snapshot = "", keyFile } = flags;
  if (secretFile === undefined)
    throw fieldError("invalid", "--secret-file", "it is missing", "Name a file with a line RESTIC_PASSWORD=…");
  const repository = { url, secret: await readTextOf(cli, "--secret-file", secretFile), snapshot };
  const withKey = async () => send(cli, { ...start, repository, unlockKey: await keyOfBackup(cli, keyFile) });
  // The state of a cluster with autolock is sealed with its unlock key.
  const askForKey = (error: unknown): Promise<RestoreResponse> => {
    if (TswarmError.from(error).code !== "forbidden") throw error;
    cli.err.write("The cluster had autolock. Give its unlock key here, or in a file with --key-file.\n");
    return withKey();
  };
  return outcomeOf(await (keyFile ? withKey() : send(cli, { ...start, repository }).catch(askForKey)), url);
};

const checkSource = (path: string | undefined, flags: Flags, command: Command): void => {
  if (flags.repository !== undefined) {
    if (path !== undefined) throw fieldError("invalid", "--repository", "a file is given too", "Leave out one of them");
  } else if ((flags.secretFile ?? flags.snapshot) !== undefined)
    throw fieldError("invalid", "--repository", "--secret-file and --snapshot need it", "Add --repository URL");
  else if (path === undefined && (flags.datastore === undefined || flags.inPlace))
    command.error("error: missing required argument 'file'", { code: "commander.missingArgument" });
};

const HELP = `
Stop all former managers of the cluster first. Nodes reconnect automatically if they know the address of this
node as that of a manager. On the other nodes run: tsctl cluster join --token TOKEN ADDRESS

With --repository, former nodes that neither connect nor answer pings within 30 s are removed, and their volumes are
restored from the latest snapshots. Each task waits for its volumes.

To move a running cluster into etcd or out of it, demote the other managers, make a backup, and restore it with
--in-place. Without --datastore, the state is kept on the managers afterwards.`;

const nextSteps = (address: string, inPlace = false): string =>
  inPlace
    ? 'Add managers with "tsctl node promote".\n'
    : `Nodes that only know the addresses of other managers don't reconnect automatically. On these nodes run:

    tsctl cluster join --token TOKEN ${address}
`;

export const clusterRestore: Verb = (noun, cli) =>
  newDatastoreOptions(noun.command("restore"))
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
    .option("--repository <url>", "restic repository with the state and the volumes, see `tsctl backup`")
    .option(
      "--secret-file <file>",
      "file with the variables that open the repository, such as a line RESTIC_PASSWORD=…",
    )
    .option("--snapshot <id>", "snapshot of the state in the repository (default: the latest)")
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
    .addHelpText("after", HELP)
    .action(async (path: string | undefined, flags: Flags, command) => {
      const { advertiseAddr = "", listenAddr = "", inPlace, forceNewCluster, repository } = flags;
      checkSource(path, flags, command);
      const datastore = await readDatastore(cli, flags);
      const start = {
        advertiseAddr,
        listenAddr,
        unlockKey: "",
        ...(datastore && { datastore }),
        ...(inPlace && { inPlace, forceNewCluster }),
      };
      const restore = (): Promise<Outcome> => {
        if (repository !== undefined) return fromRepository(cli, start, flags, repository);
        return path === undefined ? fromDatastore(cli, start, flags) : fromBackup(cli, start, flags, path);
      };
      const { what, answer } = await restore();
      cli.out.write(`Restored ${what}
This node (${answer.nodeId}) is now the only manager. Its advertised address is ${answer.advertiseAddr}.

${nextSteps(answer.advertiseAddr, inPlace)}`);
      if (repository !== undefined) cli.out.write("\nFormer nodes whose hosts don't answer are removed in 30 s.\n");
      if (datastore && (path ?? repository) !== undefined) cli.out.write(`\n${datastoreHelp(datastore)}`);
      if (repository !== undefined) await awaitVolumes(cli);
    });
