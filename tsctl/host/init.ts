import { resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";
import { NEW_TUNNELS_HELP, type NetworkChoice, trustedNetworkOption } from "#tsctl/flags/tunnels.ts";

type Options = NetworkChoice & {
  readonly advertiseAddr?: string;
  readonly firewall: boolean;
  readonly package?: string;
  readonly allowDowngrade?: boolean;
};

export const hostInit: Verb = (noun, cli) =>
  noun
    .command("init")
    .description("Install tswarm as a service on this machine, and create a cluster of one node")
    .option(
      "--advertise-addr <address>",
      "address or interface at which other nodes reach this machine, if it has several",
    )
    .option("--tunnel", NEW_TUNNELS_HELP)
    .addOption(trustedNetworkOption())
    .option("--package <file>", "Debian package to install (default: the version of tsctl)")
    .option("--allow-downgrade", "install the package even if this machine has a newer version")
    .option("--no-firewall", "add no rules to ufw, firewalld, Docker or iptables")
    .addHelpText(
      "after",
      "\nThe command uses sudo unless you are root. A second run installs the version of tsctl, and keeps the cluster.",
    )
    .action(async ({ advertiseAddr, tunnel, trustedNetwork, firewall, package: given, allowDowngrade }: Options) => {
      if (process.platform !== "linux" || OWN_ARCHITECTURE === undefined)
        throw new TswarmError(
          "unsupported",
          "a node needs Linux on amd64 or arm64. Use another machine: tsctl host add HOST",
        );
      const flags = [
        ...(advertiseAddr ? ["--advertise-addr", advertiseAddr] : []),
        ...(tunnel ? ["--tunnel"] : []),
        ...(trustedNetwork ? ["--trusted-network"] : []),
        ...(firewall ? [] : ["--no-firewall"]),
        ...(allowDowngrade ? [] : ["--no-downgrade"]),
      ];
      if (!given) cli.out.write("Making the Debian package\n");
      const file = given ? resolve(given) : await cli.packageFor(OWN_ARCHITECTURE);
      cli.exit(await cli.runAsRoot(["sh", cli.projectFile("deploy/install.sh"), "--init", ...flags, file]));
    });
