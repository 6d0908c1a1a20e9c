import { Option } from "commander";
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
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";

type Flags = DatastoreFlags & {
  advertiseAddr?: string;
  listenAddr?: string;
  keyFile?: string;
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

const fromDatastore = async (cli: Cli, start: RestoreStart, { keyFile }: Flags): Promise<Outcome> => {
  const wanted = "the join token for managers, or with autolock the unlock key";
  const text = await (keyFile === undefined
    ? askSecret(cli, `Enter ${wanted}: `)
    : readTextOf(cli, "--key-file", keyFile));
  if (text === undefined) throw new TswarmError("cancelled", "cancelled");
  if (text.trim() === "") throw fieldError("invalid", "key", "it is empty", `Give ${wanted}`);
  const answer = await send(cli, { ...start, recoverySecret: text.trim() });
  const { clusterId, services, networks, nodes, tasks } = answer;
  return {
    what: `cluster ${clusterId} from etcd: ${services} services, ${networks} networks, ${nodes} nodes, ${tasks} tasks`,
    answer,
  };
};

const HELP = `
Stop all former managers of the cluster first. Nodes reconnect automatically if they know the address of this
node as that of a manager. On the other nodes run: tsctl cluster join --token TOKEN ADDRESS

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
    .argument("[file]", "backup, written by `tsctl cluster backup`. Without it: the state that --datastore has")
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address of the manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .option("--key-file <file>", "file with the key of an encrypted backup or datastore (default: ask for the key)")
    .addOption(
      new Option("--in-place", "replace the state of this manager's own cluster, and keep the containers").conflicts([
        "advertiseAddr",
        "listenAddr",
      ]),
    )
    .option(
      "--force-new-cluster",
      "with --in-place, confirm that the other managers or their data in etcd are permanently lost",
    )
    .addHelpText("after", HELP)
    .action(async (path: string | undefined, flags: Flags, command) => {
      const { advertiseAddr = "", listenAddr = "", inPlace, forceNewCluster } = flags;
      if (path === undefined && (flags.datastore === undefined || inPlace))
        command.error("error: missing required argument 'file'", { code: "commander.missingArgument" });
      const datastore = await readDatastore(cli, flags);
      const start = {
        advertiseAddr,
        listenAddr,
        unlockKey: "",
        ...(datastore && { datastore }),
        ...(inPlace && { inPlace, forceNewCluster }),
      };
      const { what, answer } = await (path === undefined
        ? fromDatastore(cli, start, flags)
        : fromBackup(cli, start, flags, path));
      cli.out.write(`Restored ${what}
This node (${answer.nodeId}) is now the only manager. Its advertised address is ${answer.advertiseAddr}.

${nextSteps(answer.advertiseAddr, inPlace)}`);
      if (datastore && path !== undefined) cli.out.write(`\n${datastoreHelp(datastore)}`);
    });
