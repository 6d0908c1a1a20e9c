import type { RunFlags } from "#specs/flags/container.ts";
import type { Verb } from "#tsctl/cli.ts";
import { needTerminal } from "#tsctl/connect-terminal.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { followContainer, waitUntilStarted } from "#tsctl/container/follow.ts";
import { runOptions } from "#tsctl/container/options.ts";
import { completeRequest, createContainer, readRequest } from "#tsctl/container/request.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";

type Flags = RunFlags & { cidfile?: string; detachKeys: string; sigProxy: boolean };

export const RUN_TEXT = "Run an image as a standalone container on one node";

export const containerRun: Verb = (program, cli) =>
  runOptions(program.command("run").description(RUN_TEXT), { isStarted: true })
    .argument("<image>", "name of an image in a registry or on a node")
    .argument("[command...]", "arguments of the container")
    .passThroughOptions()
    .addHelpText(
      "after",
      `
Examples:
  tsctl run --rm localhost/tools:1 ping -c 3 192.0.2.1
  tsctl run -d --name box -v data:/data localhost/tools:1 sleep infinity
  tsctl run -d --node node2 -p 8080:80 localhost/web:1`,
    )
    .action(async (image: string, args: string[], flags: Flags) => {
      const request = await readRequest(cli, image, args, flags);
      const { tty = false, stdinOnce: interactive = false, mounts = [] } = request.spec?.container ?? {};
      if (tty && interactive) needTerminal(cli);
      // Handle Ctrl-C from here on. It must also stop a container that is just being created.
      if (!flags.detach) cli.interrupt();
      const complete = { ...(await completeRequest(cli, request, flags)), awaitAttach: !flags.detach };
      const task = await createContainer(cli, complete, flags.cidfile);
      if (flags.detach) {
        cli.out.write(`${task.id}\n`);
        cli.exit(await waitUntilStarted(cli, task));
        return;
      }
      exitSafely();
      const outputs = (flags.attach ?? ["stdout", "stderr"]).filter((stream) => stream !== "stdin");
      if (outputs.length === 0) cli.out.write(`${task.id}\n`);
      const code = await followContainer(cli, task, { ...flags, tty, interactive, outputs });
      // Only when this container is removed, another one can have its name and ports, and its volumes can be removed.
      const hasVolume = mounts.some(({ type, source }) => type === "volume" && source !== "");
      const isShared = flags.name !== undefined || complete.ports.length > 0 || hasVolume;
      if (flags.rm && isShared && code !== undefined) await waitUntilRemoved(cli, "task", [task.id], {});
      cli.exit(code ?? 0);
    });
