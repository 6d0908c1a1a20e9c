// Runs a command in a task's container on any node, connected to the user's terminal.

import type { ExecInput, ExecStart } from "#proto/gen/control.ts";
import { DETACH_KEYS } from "#specs/container/detach-keys.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { connectTerminal, needTerminal } from "#tsctl/connect-terminal.ts";
import { checkKeys } from "#tsctl/container/detach-keys.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { readEnvFiles } from "#tsctl/flags/env-file.ts";
import { environment } from "#tsctl/flags/environment.ts";
import { collect } from "#tsctl/output/list.ts";

type Options = {
  detach?: true;
  detachKeys?: string;
  interactive?: true;
  tty?: true;
  env: string[];
  envFile: string[];
  privileged?: true;
  user?: string;
  workdir?: string;
};

/** The exit codes for a program that can't be executed, and for one that was not found. */
const NOT_STARTED = [126, 127];

/** Starts a command that continues without this client. Returns 0, or the exit code of a command that can't be started. */
const runDetached = async (cli: Cli, start: ExecStart): Promise<number> => {
  const inputs = async function* (): AsyncGenerator<ExecInput> {
    yield { input: { $case: "start", value: start } };
    yield { input: { $case: "detach", value: true } };
  };
  const errors: Uint8Array[] = [];
  for await (const { output } of (await cli.control()).exec(inputs())) {
    if (output?.$case === "stdout" || output?.$case === "stderr") errors.push(output.value);
    if (output?.$case !== "exitCode" || !NOT_STARTED.includes(output.value)) continue;
    cli.err.write(Buffer.concat(errors));
    return output.value;
  }
  return 0;
};

/** @return the command's exit code */
const runExec = async (cli: Cli, ref: string, command: string[], options: Options): Promise<number> => {
  const { tty = false, detach = false, detachKeys } = options;
  const interactive = options.interactive === true && !detach;
  const env = environment([...(await readEnvFiles(cli, options.envFile)), ...options.env], cli);
  if (tty && interactive) needTerminal(cli);
  exitSafely();
  const control = await cli.control();
  const start = {
    ref,
    command,
    tty,
    stdin: interactive,
    env,
    user: options.user ?? "",
    dir: options.workdir ?? "",
    ...(options.privileged && { privileged: true }),
    size: tty ? cli.terminalSize() : undefined,
  };
  if (detach) return runDetached(cli, start);
  const code = await connectTerminal(cli, {
    first: { $case: "start", value: start },
    call: control.exec,
    tty,
    interactive,
    detachKeys,
  });
  return code ?? 0;
};

export const exec: Verb = (program, cli) =>
  program
    .command("exec")
    .description("Run a command in a running container or task on any node")
    .argument("<task>", 'name such as "web.1", id, unique prefix of an id, or a service with one replica')
    .argument("<command...>", "command and its arguments")
    .option("-d, --detach", "return when the command runs, and drop its output")
    .option("-i, --interactive", "connect standard input")
    .option("-t, --tty", "allocate a pseudo-terminal")
    .option("-e, --env <name=value>", "set an environment variable (repeatable)", collect, [])
    .option("--env-file <file>", "set environment variables from a file (repeatable)", collect, [])
    .option("-u, --user <user>", "run as this user: name|uid[:group|gid]")
    .option("-w, --workdir <path>", "run in this directory")
    .option(
      "--detach-keys <keys>",
      `keys that leave the command running and return, such as "${DETACH_KEYS}"`,
      checkKeys,
    )
    .option("--privileged", "have all capabilities; the cluster must allow privileged containers")
    .passThroughOptions()
    .addHelpText("after", "\nExamples:\n  tsctl exec client.1 curl -s http://web/\n  tsctl exec -it client.1 sh")
    .action(async (ref: string, command: string[], options: Options) =>
      cli.exit(await runExec(cli, ref, command, options)),
    );
