import type { Verb } from "#tsctl/cli.ts";

/** The remote end of `--host ssh://…`, see connection/ssh.ts. */
export const dialStdio: Verb = (program, cli) => {
  program
    .command("dial-stdio", { hidden: true })
    .option("--manager")
    .action(({ manager = false }: { manager?: boolean }) => cli.dialStdio(manager));
};
