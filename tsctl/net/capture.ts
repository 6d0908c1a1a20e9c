import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import { MAX_SNAP_LENGTH } from "#specs/network/capture.ts";
import { parseDuration, parseInteger, parseSize } from "#specs/quantities.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { type ContextChoice, isSshHost, resolveContext } from "#tsctl/context.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";

type Flags = {
  write?: string;
  interface: string;
  count: string;
  snapshotLength: string;
  maxSize: string;
  duration: string;
};

const SSH_PORT = 22;
/** Room for the headers of a file. */
const MIN_BYTES = 1_024;

/** The ports of the SSH connections that may carry the capture: to the cluster, or to the user of this machine. */
const sshPorts = (cli: Cli, choice: ContextChoice): number[] => {
  const { host } = resolveContext(choice, cli.env, cli.contexts);
  const others = [isSshHost(host) ? URL.parse(host)?.port : "", cli.env.SSH_CONNECTION?.split(" ")[3]];
  return [SSH_PORT, ...others.map(Number).filter((port) => port > 0)];
};

/** 0 stands for `max`. */
const limit = (
  flag: string,
  value: number | undefined,
  wanted: string,
  min = 1,
  max = Number.POSITIVE_INFINITY,
): number => {
  if (value === 0) return max;
  if (value !== undefined && value >= min && value <= max) return value;
  throw fieldError("invalid", flag, "the value is not allowed", `Give ${wanted}, or 0 for no limit`);
};

export const netCapture: Verb = (net, cli) =>
  net
    .command("capture")
    .description("Capture the packets of a service, task, container or network on all nodes")
    .argument("<target>", 'name or id; write "service:", "container:" or "network:" before an ambiguous one')
    .argument("[filter...]", "filter of tcpdump, such as: tcp port 80")
    .option("-w, --write <file>", 'write pcapng instead of a line for each packet; "-" is standard output')
    .option("-i, --interface <name>", "capture only this interface of each container", "any")
    .option("-c, --count <packets>", "stop after this many packets; 0: no limit", "0")
    .option("-s, --snapshot-length <bytes>", "keep this much of each packet", String(MAX_SNAP_LENGTH))
    .option("--max-size <size>", "stop before the output exceeds this size; 0: no limit", "1GiB")
    .option("--duration <time>", "stop after this time; 0: no limit", "1h")
    .addHelpText(
      "after",
      `
Examples:
  tsctl net capture web tcp port 80
  tsctl net capture network:backend -w backend.pcapng --duration 30s
  tsctl net capture web.1 -w - | wireshark -k -i -`,
    )
    .action(async (target: string, filter: string[], flags: Flags, command: Command) => {
      const snapLength = limit(
        "--snapshot-length",
        parseInteger(flags.snapshotLength),
        `at most ${MAX_SNAP_LENGTH} bytes`,
        1,
        MAX_SNAP_LENGTH,
      );
      const options = {
        path: flags.write,
        snapLength,
        maxPackets: limit("--count", parseInteger(flags.count), "a number of packets"),
        maxBytes: limit("--max-size", parseSize(flags.maxSize), "a size of at least 1k, such as 100m", MIN_BYTES),
        durationMs: limit("--duration", parseDuration(flags.duration), "a time such as 30s"),
      };
      const interfaceName = flags.interface === "any" ? "" : flags.interface;
      const ownPorts = sshPorts(cli, command.optsWithGlobals());
      const { record } = await import("#tsctl/net/packets/record.ts");
      exitSafely();
      await record(cli, { target, filter: filter.join(" "), snapLength, interfaceName, ownPorts }, options);
    });
