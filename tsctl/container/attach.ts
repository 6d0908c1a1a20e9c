import { TswarmError } from "#base/errors.ts";
import { hasEnded } from "#proto/model/task.ts";
import type { Verb } from "#tsctl/cli.ts";
import { connectTerminal } from "#tsctl/connect-terminal.ts";
import { detachKeysOption } from "#tsctl/container/detach-keys.ts";
import { sigProxyOption } from "#tsctl/container/options.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";

type Options = { detachKeys: string; sigProxy: boolean; stdin: boolean };

export const containerAttach: Verb = (program, cli) =>
  sigProxyOption(detachKeysOption(program.command("attach")))
    .description("Connect the terminal with the first process of a running container")
    .argument("<container>", 'name such as "web.1", id or unique prefix of an id')
    .option("--no-stdin", "don't connect standard input")
    .action(async (ref: string, { detachKeys, sigProxy, stdin }: Options) => {
      const control = await cli.control();
      const { task } = await control.getTask({ ref });
      if (hasEnded(task)) throw new TswarmError("conflict", `${ref} has ended. Start it first: tsctl start -a ${ref}`);
      exitSafely();
      const { tty = false, openStdin = false } = task!.spec?.container ?? {};
      const interactive = stdin && openStdin;
      const size = tty ? cli.terminalSize() : undefined;
      const code = await connectTerminal(cli, {
        first: {
          $case: "attach",
          value: { ref: task!.id, stdin: interactive, stdout: true, stderr: true, size, nodeId: task!.nodeId },
        },
        call: control.attach,
        tty,
        interactive,
        detachKeys,
        onInterrupt: sigProxy ? undefined : "leave",
      });
      cli.exit(code ?? 0);
    });
