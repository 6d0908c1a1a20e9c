// The flags of `tsctl run` that are not settings of the container. They have the names that Docker uses.

import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import { detachKeysOption } from "#tsctl/container/detach-keys.ts";
import { RUN_REFUSALS } from "#tsctl/container/refusals.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { settingOptions } from "#tsctl/flags/setting-options.ts";
import { windowsOptions } from "#tsctl/flags/windows-options.ts";
import { collect } from "#tsctl/output/list.ts";

const STREAMS = ["stdin", "stdout", "stderr"];

const collectStream = (written: string, previous: string[] = []): string[] => {
  const stream = written.toLowerCase();
  if (STREAMS.includes(stream)) return [...previous, stream];
  throw fieldError("invalid", "--attach", `there is no stream "${written}"`, `Use ${STREAMS.join(", ")}`);
};

/** Adds `--sig-proxy`. Without it, Ctrl-C and SIGTERM only end the connection. */
export const sigProxyOption = (command: Command): Command =>
  command.option(
    "--sig-proxy",
    "pass Ctrl-C and SIGTERM on to the container; --sig-proxy=false leaves it running",
    true,
  );

export const cpuQuotaOptions = (command: Command): Command =>
  command
    .option("--cpu-quota <us>", "microseconds of CPU time in each period, instead of --cpus; -1 means unlimited")
    .option("--cpu-period <us>", "microseconds to which --cpu-quota refers (default: 100000)");

/** @param isStarted whether the command also starts the container */
export const runOptions = (command: Command, { isStarted }: { readonly isStarted: boolean }): Command => {
  if (isStarted) {
    detachKeysOption(command)
      .option("-d, --detach", "print the container's id and return instead of following its output")
      .option("-a, --attach <stream>", "connect only stdin, stdout or stderr (repeatable)", collectStream);
    sigProxyOption(command);
  } else
    refusedOptions(command, {
      flags: ["-a, --attach <stream>"],
      reason: "the container is not started",
      remedy: "Start it with `tsctl start --attach`",
    });
  command
    .option("--name <name>", "name of the container, also in DNS")
    .option(
      "--node <node>",
      "run on this node: name, hostname or id (default: that of its volumes, else the connected node)",
    )
    .option("-i, --interactive", "connect standard input")
    .option("--rm", "remove the container after it has ended")
    .option("--restart <policy>", "no, on-failure[:attempts], always or unless-stopped (default: no)")
    .option("--ip <address>", "IPv4 address on the network")
    .option("--ip6 <address>", "IPv6 address on the network")
    .option("--link-local-ip <address>", "add an address in 169.254.0.0/16 (repeatable)", collect)
    .option("--mac-address <mac>", "MAC address on the network")
    .option("--network-alias <name>", "add a DNS name on the network (repeatable)", collect)
    .option("--link <container>", "reach another container under an alias: NAME:ALIAS (repeatable)", collect)
    .option("--domainname <name>", "domain name of the container")
    .option("-q, --quiet", "hide the progress of a pull")
    .option("--env-file <file>", "add environment variables from a file (repeatable)", collect)
    .option("--label-file <file>", "add container labels from a file (repeatable)", collect)
    .option("--cidfile <file>", "write the container's id to a new file")
    .option("-P, --publish-all", "publish all ports that the image or --expose declares, as free ports of the node")
    .option("--platform <platform>", "use the image for this platform, such as linux/arm64")
    .option(
      "--volumes-from <container>",
      "use the volumes of another container, on its node; NAME:ro (repeatable)",
      collect,
    );
  settingOptions(command, "run");
  cpuQuotaOptions(command);
  windowsOptions(command);
  return refusedOptions(command, ...RUN_REFUSALS);
};
