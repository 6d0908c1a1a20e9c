import { Command, CommanderError, Help } from "commander";
import type { Cli } from "#tsctl/cli.ts";

/**
 * Suggests `--label-add` to users of an update who wrote `--label`. Commander would suggest `--label-rm`, which is
 * shorter.
 */
const suggestAddition = (text: string): string =>
  text.replace(/(option '(--\S+)')\n\(.*\2-rm\b.*\)/, "$1\n(Did you mean $2-add?)");

/** `tsctl` with its global options and the settings that all commands inherit, but without commands. */
export const rootCommand = (cli: Cli): Command =>
  new Command("tsctl")
    .description("Manage a tswarm cluster: services on several hosts and the networks between them.")
    .option("-H, --host <address>", "connect to this agent or manager: unix:/path, ssh://user@host or host:port")
    .option("-c, --context <name>", "use this saved context")
    .option("-v, --version", "show the version")
    .on("option:version", () => {
      cli.out.write(`${cli.version()}\n`);
      throw new CommanderError(0, "commander.version", "");
    })
    .helpOption("-h, --help", "show help")
    .helpCommand(false)
    .enablePositionalOptions()
    .exitOverride()
    .configureOutput({
      writeOut: (text) => cli.out.write(text),
      writeErr: (text) => cli.err.write(text),
      outputError: (text, write) => write(`tsctl: ${suggestAddition(text.replace(/^error: /, ""))}`),
    })
    .configureHelp({
      // Don't mention that a list is empty by default.
      optionDescription: (option) => new Help().optionDescription(option).replace(" (default: [])", ""),
    })
    .showHelpAfterError("See --help.");
