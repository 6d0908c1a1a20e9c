import { type Command, CommanderError } from "commander";
import { TswarmError } from "#base/errors.ts";
import { withoutTokens } from "#proto/model/user.ts";
import type { Cli } from "#tsctl/cli.ts";
import { frequentProgram } from "#tsctl/frequent-commands.ts";
import { escapingOutput } from "#tsctl/output/control-characters.ts";
import { FAILED, renderError } from "#tsctl/output/errors.ts";

/** The exit code for wrong usage. Commands that were refused or failed exit with 1. */
const USAGE = 2;
/** The exit code of `run` if the container could not be created, as in Docker. Others are the container's. */
const NOT_RUN = 125;
/** The commands that have another exit code than 1 after an error. */
const ERROR_EXIT_CODES: Readonly<Record<string, number>> = {
  run: NOT_RUN,
  "container run": NOT_RUN,
  "policy check": FAILED,
  "stack plan": FAILED,
  "stack rollback --plan": FAILED,
};

/** The full name of a command without "tsctl", such as "service create". */
const commandName = (verb: Command): string =>
  verb.parent?.parent ? `${commandName(verb.parent)} ${verb.name()}` : verb.name();

/**
 * Parses and runs one command line. Errors of the cluster and of usage are printed, and the exit code goes to
 * `cli.exit`. Only unexpected errors are thrown.
 * @param args the command line without "tsctl"
 * @param makeCli is called once. Its argument returns the global options, once they are parsed.
 */
export const run = async (args: readonly string[], makeCli: (choice: () => object) => Cli): Promise<void> => {
  const program: { current?: Command } = {};
  const made = makeCli(() => program.current?.opts() ?? {});
  const cli = { ...made, out: escapingOutput(made.out), err: escapingOutput(made.err, withoutTokens) };
  let command = "";
  let isPlan = false;
  program.current = (await frequentProgram(cli, args)) ?? (await import("#tsctl/program.ts")).makeProgram(cli, args);
  program.current.hook("preAction", (_, verb) => {
    command = commandName(verb);
    isPlan = verb.opts().plan === true;
  });
  try {
    await program.current.parseAsync([...args], { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return cli.exit(error.exitCode === 0 ? 0 : USAGE);
    if (!(error instanceof TswarmError)) throw error;
    const { withFlagNames } = await import("#tsctl/flags/field-names.ts");
    cli.err.write(renderError(withFlagNames(error, command)));
    cli.exit(ERROR_EXIT_CODES[isPlan ? `${command} --plan` : command] ?? 1);
  }
};
