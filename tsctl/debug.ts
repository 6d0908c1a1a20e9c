// Runs a shell with tools in a temporary container that joins the namespaces of a task.
import type { Command } from "commander";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { connectTerminal, needTerminal } from "#tsctl/connect-terminal.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { commandAfterFlags } from "#tsctl/flags/command-after-flags.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type Flags = { image?: string; capAdd: string[]; tty?: boolean };

/** Returns the command's exit code. */
const runDebug = async (cli: Cli, ref: string, command: string[], flags: Flags): Promise<number> => {
  const { image = "", capAdd, tty = cli.in.isTTY && cli.out.isTTY } = flags;
  if (tty) needTerminal(cli);
  exitSafely();
  const control = await cli.control();
  const { id, nodeId, run, spec } = (await control.debug({ ref, image, command, tty, capAdd })).task!;
  if (tty && command.length === 0)
    writeLine(cli.err, `The files of ${ref} are in $TARGET_ROOT (${spec?.container?.env.TARGET_ROOT}).`);
  const size = tty ? cli.terminalSize() : undefined;
  const code = await connectTerminal(cli, {
    first: { $case: "attach", value: { ref: id, nodeId, run, size, stdin: true, stdout: true, stderr: true } },
    call: control.attach,
    tty,
    interactive: true,
    // The node ends the container when its client leaves.
    onInterrupt: "leave",
  });
  if (!cli.interrupt().aborted) await waitUntilRemoved(cli, "task", [id], {});
  return code ?? 0;
};

export const debug: Verb = (program, cli) =>
  program
    .command("debug")
    .description("Open a shell with tools in the namespaces of a container or task on any node")
    .argument("<task>", 'name such as "web.1", id, unique prefix of an id, or a service with one replica')
    .argument("[command...]", "command and its arguments (default: sh)")
    .option("--image <image>", "take the tools from this image instead of the node's BusyBox")
    .option("--cap-add <capability>", "add a capability, such as NET_ADMIN (repeatable)", collect, [])
    .option("-i, --interactive", "connect standard input, which is always done")
    .option("-t, --tty", "allocate a pseudo-terminal (default: if input and output are terminals)")
    .option("-T, --no-tty", "allocate no pseudo-terminal")
    .passThroughOptions()
    .addHelpText(
      "after",
      `
The files of the task are in $TARGET_ROOT, usually /proc/1/root.

Examples:
  tsctl debug web.1
  tsctl debug web.1 netstat -tln
  tsctl debug web.1 --image localhost/tools:1 curl -s http://localhost/`,
    )
    .action(async (ref: string, words: string[], _: Flags, verb: Command) => {
      const command = commandAfterFlags(verb, words);
      cli.exit(await runDebug(cli, ref, command, verb.opts<Flags>()));
    });
