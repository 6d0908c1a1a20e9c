import type { Verb } from "#tsctl/cli.ts";
import {
  type DatastoreFlags,
  datastoreHelp,
  newDatastoreOptions,
  readDatastore,
} from "#tsctl/cluster/datastore-flags.ts";
import { joinCommand, unlockHelp } from "#tsctl/cluster/help-texts.ts";
import { clusterSpec, type InitFlags } from "#tsctl/cluster/spec.ts";
import { NEW_TUNNELS_HELP, trustedNetworkOption, tunnelSettingOptions } from "#tsctl/flags/tunnels.ts";
import { collect } from "#tsctl/output/list.ts";

export const clusterInit: Verb = (noun, cli) =>
  newDatastoreOptions(tunnelSettingOptions(noun.command("init")))
    .description("Create a cluster with this node as its first manager")
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address of the manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .option("--name <name>", "name of the cluster")
    .option(
      "--default-addr-pool <cidr>",
      "allocate subnets of networks from this address pool (repeatable)",
      collect,
      [],
    )
    .option("--default-addr-pool-mask-length <n>", "prefix length of the allocated subnets")
    .option(
      "--ingress-subnet <cidr>",
      "subnet of the ingress network, one for each address family (default: 198.19.0.0/16)",
      collect,
      [],
    )
    .option("--data-path-port <port>", "UDP port of the overlay networks (VXLAN)")
    .option("--dispatcher-heartbeat <duration>", "interval between heartbeats of a node, at least 10ms for each node")
    .option("--task-history-limit <n>", "number of ended tasks to keep for each slot")
    .option("--cert-expiry <duration>", "validity period of node certificates")
    .option("--autolock", "lock managers after a restart until the unlock key is entered")
    .option("--tunnel", NEW_TUNNELS_HELP)
    .addOption(trustedNetworkOption())
    .option("--userns <auto|host>", "default for new containers: their own range of user ids, or those of the node")
    .action(async (flags: InitFlags & DatastoreFlags) => {
      const spec = clusterSpec(flags);
      const datastore = await readDatastore(cli, flags);
      const answer = await (await cli.local()).init({
        advertiseAddr: flags.advertiseAddr ?? "",
        listenAddr: flags.listenAddr ?? "",
        name: flags.name ?? "",
        spec,
        datastore,
      });
      cli.out.write(`Cluster initialized: node ${answer.nodeId} is now a manager.

To add a worker, run on its host:

    ${joinCommand(answer.joinTokenWorker, [answer.advertiseAddr])}

To add a manager, run "tsctl cluster join-token manager" and follow the instructions.
`);
      if (datastore) cli.out.write(`\n${datastoreHelp(datastore)}`);
      if (answer.unlockKey) cli.out.write(`\n${unlockHelp(answer.unlockKey)}`);
    });
