import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import type { PortPair } from "#tsctl/tunnel/forward.ts";

const MAX_PORT = 65_535;

const parsePair = (text: string): PortPair => {
  const [, given, port] = /^(?:(\d*):)?(\d+)(?:\/tcp)?$/.exec(text) ?? [];
  const [local, remote] = [Number(given ?? port), Number(port)];
  if (remote >= 1 && remote <= MAX_PORT && local <= MAX_PORT) return { local, remote };
  throw fieldError(
    "invalid",
    "port",
    `"${text}" is no TCP port`,
    "Write it like 80, 8080:80, or :80 for any free local port",
  );
};

export const portForward: Verb = (program, cli) =>
  program
    .command("port-forward")
    .description("Forward local TCP ports to a service, task or container on any node")
    .argument("<service>", "name or id of a service, task or container")
    .argument("<ports...>", "PORT, LOCAL:PORT, or :PORT for any free local port")
    .option("--address <address>", "listen on this address; whoever reaches it can use the ports", "localhost")
    .addHelpText("after", "\nExamples:\n  tsctl port-forward db 5432\n  tsctl port-forward web.2 8080:80 :9090")
    .action(async (ref: string, ports: string[], { address }: { address: string }) => {
      const pairs = ports.map(parsePair);
      const { forwardPorts } = await import("#tsctl/tunnel/forward.ts");
      exitSafely();
      await forwardPorts(cli, ref, address, pairs);
    });
