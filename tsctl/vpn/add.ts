// `tsctl vpn add`. The private key is created here, and only printed.

import { fieldError } from "#base/errors.ts";
import { newWireGuardKey, wireGuardPublicKey } from "#base/node/wireguard-key.ts";
import { ignoring } from "#client/errors.ts";
import type { PolicyRule } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isRunning, isWanted } from "#proto/model/task.ts";
import { NONE } from "#specs/policy/rule-text.ts";
import { parseRule } from "#specs/policy/rules.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";
import { parseLifetime } from "#tsctl/user/flags.ts";
import { clientFile } from "./client-file.ts";
import { waitForClient } from "./clients.ts";

type Options = { network: string[]; allowTo: string[]; node?: string; expires?: string; publicKey?: string };

const EXAMPLES = `
Examples:
  tsctl vpn add laptop --network shop_back --allow-to db,port=5432 > laptop.conf
  tsctl vpn add phone --network shop_back --allow-to network:shop_back --expires 30d > phone.conf

See docs/reference/vpn.md.`;

const ruleOf = (written: string): PolicyRule => {
  const rule = parseRule(written, "allowTo");
  if ("reason" in rule) throw fieldError("invalid", "--allow-to", rule.reason, rule.remedy);
  return rule;
};

/** Returns the client when its node accepts its key. Otherwise removes it, and throws. */
const confirmed = async (cli: Cli, { id, name }: Task): Promise<Task> => {
  try {
    const task = await waitForClient(cli, id, (latest) => isRunning(latest) || hasEnded(latest));
    if (task?.status?.vpnKey && isRunning(task) && isWanted(task)) return task;
    const { error, warning, message = "removed" } = task?.status ?? {};
    const reason = error || warning || `its last state was "${message}". See \`tsctl status\``;
    throw fieldError("conflict", "--node", `the node did not set up ${name}: ${reason}`, "Then add the client again");
  } catch (error) {
    const removal = (await cli.control()).removeContainer({ ref: id, force: true }).catch(ignoring("not_found"));
    await removal.catch(() => warn(cli, `failed to remove the unfinished client. Run: tsctl vpn rm ${name}`));
    throw error;
  }
};

export const vpnAdd: Verb = (noun, cli) =>
  noun
    .command("add")
    .description("Add a client, and print its configuration for WireGuard")
    .argument("<name>")
    .requiredOption("--network <network>", "connect the client to this overlay (repeatable)", collect)
    .requiredOption("--allow-to <rule>", "allow connections to a peer, such as db,port=5432 (repeatable)", collect)
    .option("--node <node>", "let the client dial this node (default: one with a public address)")
    .option("--expires <duration>", "end the access after this time, such as 30d or 12h (default: never)")
    .option("--public-key <key>", "use a key that the client has created, and print no private key")
    .addHelpText("after", EXAMPLES)
    .action(async (name: string, options: Options) => {
      const privateKey = options.publicKey === undefined ? newWireGuardKey() : undefined;
      const request = {
        name,
        networks: options.network,
        allowTo: options.allowTo.filter((rule) => rule !== NONE).map(ruleOf),
        node: options.node ?? "",
        lifetimeMs: parseLifetime(options.expires) ?? 0,
        publicKey: options.publicKey ?? wireGuardPublicKey(privateKey!),
      };
      const added = await (await cli.control()).addVpnClient(request);
      const task = await confirmed(cli, added.task!);
      cli.out.write(clientFile({ ...added, task }, privateKey));
      warn(cli, ...added.warnings);
      cli.err.write(
        `This file is not shown again. Firewalls must pass UDP to ${added.endpoint}. On that node: tswarm-firewall update --vpn\n`,
      );
    });
