import { NodeRole } from "#proto/gen/types.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type JoinFlags, joinOptions } from "#tsctl/flags/tunnels.ts";
import { requireTunnel } from "#tsctl/node/tunnel.ts";
import { enumName } from "#tsctl/output/plain.ts";

type Flags = JoinFlags & { token: string; advertiseAddr?: string; listenAddr?: string };

export const clusterJoin: Verb = (noun, cli) =>
  joinOptions(noun.command("join"))
    .description("Join this node to a cluster")
    .argument("<manager...>", "addresses of one or more managers: address[:port] (default port: 2377)")
    .requiredOption("--token <token>", "join token, as shown by `tsctl cluster join-token worker|manager`")
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address if this node is a manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .action(async (remoteAddrs: string[], flags: Flags) => {
      const joined = await (await cli.local()).join({
        token: flags.token,
        remoteAddrs,
        advertiseAddr: flags.advertiseAddr ?? "",
        listenAddr: flags.listenAddr ?? "",
        tunnel: flags.tunnel,
        site: flags.site,
      });
      cli.out.write(`This node joined the cluster as a ${enumName(NodeRole, joined.role)}: ${joined.nodeId}\n`);
      requireTunnel(flags, joined);
    });
