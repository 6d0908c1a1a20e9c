import type { RestorePiece } from "#proto/gen/node.ts";
import type { Verb } from "#tsctl/cli.ts";
import { checkBackup, describeBackup, keyOfBackup } from "#tsctl/cluster/backup-file.ts";

type Flags = { advertiseAddr?: string; listenAddr?: string; keyFile?: string };

export const clusterRestore: Verb = (noun, cli) =>
  noun
    .command("restore")
    .description("Restore a cluster from a backup, with this node as its only manager")
    .argument("<file>", "backup, written by `tsctl cluster backup`")
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address of the manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .option("--key-file <file>", "file with the key of an encrypted backup (default: ask for the key)")
    .addHelpText(
      "after",
      "\nStop all former managers of the cluster first. Nodes reconnect automatically if they know the address of this\n" +
        "node as that of a manager. On the other nodes run: tsctl cluster join --token TOKEN ADDRESS",
    )
    .action(async (path: string, flags: Flags) => {
      let unlockKey = "";
      const contents = await checkBackup(
        cli.pieces(path),
        async () => (unlockKey = await keyOfBackup(cli, flags.keyFile)),
        flags.keyFile,
      );
      const start = { advertiseAddr: flags.advertiseAddr ?? "", listenAddr: flags.listenAddr ?? "", unlockKey };
      const pieces = async function* (): AsyncGenerator<RestorePiece> {
        yield { piece: { $case: "start", value: start } };
        for await (const data of cli.pieces(path)) yield { piece: { $case: "data", value: Buffer.from(data) } };
      };
      const { nodeId, advertiseAddr } = await (await cli.local()).restore(pieces());
      cli.out.write(`Restored ${describeBackup(contents)}
This node (${nodeId}) is now the only manager. Its advertised address is ${advertiseAddr}.

Nodes that only know the addresses of other managers don't reconnect automatically. On these nodes run:

    tsctl cluster join --token TOKEN ${advertiseAddr}
`);
    });
