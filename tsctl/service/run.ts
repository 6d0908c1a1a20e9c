// Runs one command in a temporary container with the settings of a service.
import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { needTerminal } from "#tsctl/connect-terminal.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { detachKeysOption } from "#tsctl/container/detach-keys.ts";
import { followContainer } from "#tsctl/container/follow.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { commandAfterFlags } from "#tsctl/flags/command-after-flags.ts";
import { environment } from "#tsctl/flags/environment.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type Flags = {
  slot?: number;
  candidate?: true;
  entrypoint?: string;
  env: string[];
  user?: string;
  workdir?: string;
  interactive?: boolean;
  tty?: boolean;
  detachKeys: string;
};

const parseSlot = (written: string): number => {
  if (/^[1-9]\d{0,8}$/.test(written)) return Number(written);
  throw fieldError("invalid", "--slot", `"${written}" is not the number of a replica`, "Write 2 for the task db.2");
};

/** Returns the command's exit code. */
const run = async (cli: Cli, service: string, args: string[], flags: Flags): Promise<number> => {
  const { slot = 0, entrypoint, user = "", workdir: dir = "", interactive = false, tty = false, detachKeys } = flags;
  const env = environment(flags.env, cli);
  if (tty && interactive) needTerminal(cli);
  // Ctrl-C must also stop a container that is just being created.
  cli.interrupt();
  const control = await cli.control();
  const { task, warnings } = await control.runInService({
    service,
    candidate: flags.candidate,
    slot,
    args,
    entrypoint,
    env,
    user,
    dir,
    tty,
    interactive,
  });
  warn(cli, ...warnings);
  exitSafely();
  const code = await followContainer(cli, task!, {
    tty,
    interactive,
    detachKeys,
    sigProxy: true,
    needsAllOutput: true,
  });
  if (code !== undefined) await waitUntilRemoved(cli, "task", [task!.id], {});
  return code ?? 0;
};

export const serviceRun: Verb = (noun, cli) =>
  detachKeysOption(noun.command("run"))
    .description("Run a command in a temporary container with the settings and volumes of a service")
    .argument("<service>", "name or id of the service")
    .argument("[command...]", "command and its arguments, which the entrypoint gets if there is one")
    .option("--slot <n>", "use the volumes and templates of this replica (default: the first)", parseSlot)
    .option("--candidate", "use the version of an update that has not completed (default: the stable one)")
    .option("--entrypoint <program>", 'replace the entrypoint; "" removes it')
    .option("-e, --env <name=value>", "add an environment variable (repeatable)", collect, [])
    .option("-u, --user <user>", "run as this user: NAME or UID, and optionally :GROUP")
    .option("-w, --workdir <path>", "run in this folder")
    .option("-i, --interactive", "connect standard input")
    .option("-t, --tty", "allocate a pseudo-terminal")
    .passThroughOptions()
    .addHelpText(
      "after",
      `
The container has the image, variables, secrets, networks, volumes and network policy of the service. It runs on the node of the
volumes, gets no connections for the service, and is removed when the command has ended.

Examples:
  tsctl service run shop_web ./manage.py migrate
  tsctl service run -it shop_db psql -h db -U postgres
  tsctl service run --slot 2 shop_etcd ls /var/lib/etcd`,
    )
    .action(async (service: string, words: string[], _: Flags, verb: Command) => {
      const command = commandAfterFlags(verb, words);
      cli.exit(await run(cli, service, command, verb.opts<Flags>()));
    });
