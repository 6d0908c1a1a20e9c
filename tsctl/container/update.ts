import { UpdateContainerRequest } from "#proto/gen/control.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { type CpuQuotaFlags, readCpuQuota } from "#specs/flags/cpu-quota.ts";
import { readRestart } from "#specs/flags/restart.ts";
import type { Verb } from "#tsctl/cli.ts";
import { cpuQuotaOptions } from "#tsctl/container/options.ts";
import { changedPolicy, policyOptions } from "#tsctl/container/policy-update.ts";
import { UPDATE_REFUSALS } from "#tsctl/container/refusals.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach } from "#tsctl/output/each.ts";

type Options = CpuQuotaFlags &
  OpeningFlag & {
    readonly [K in
      | "blkioWeight"
      | "memory"
      | "memoryReservation"
      | "memorySwap"
      | "cpuShares"
      | "cpusetCpus"
      | "cpusetMems"
      | "pidsLimit"
      | "limitIngress"
      | "limitEgress"
      | "restart"]?: string;
  };

/** Converts the flags. Throws `invalid` naming every wrong one. */
const changesOf = (options: Options): Omit<UpdateContainerRequest, "ref" | "name"> => {
  const changes = readFlags((read) => ({
    memoryBytes: read.size("--memory", options.memory),
    memorySwapBytes: options.memorySwap === "-1" ? -1 : read.size("--memory-swap", options.memorySwap),
    memoryReservationBytes: read.size("--memory-reservation", options.memoryReservation),
    nanoCpus: readCpuQuota(options, read) ?? read.cpus("--cpus", options.cpus),
    cpuShares: read.count("--cpu-shares", options.cpuShares),
    diskWeight: read.count("--blkio-weight", options.blkioWeight) || undefined,
    cpusetCpus: options.cpusetCpus,
    cpusetMems: options.cpusetMems,
    pids: options.pidsLimit === "-1" ? 0 : read.count("--pids-limit", options.pidsLimit),
    ingressBits: read.rate("--limit-ingress", options.limitIngress),
    egressBits: read.rate("--limit-egress", options.limitEgress),
    restart: readRestart(options.restart, read.issues),
  }));
  return UpdateContainerRequest.fromPartial(changes as Partial<UpdateContainerRequest>);
};

export const containerUpdate: Verb = (program, cli) =>
  policyOptions(cpuQuotaOptions(refusedOptions(program.command("update"), ...UPDATE_REFUSALS)))
    .description("Change limits and policies of standalone containers")
    .argument("<container...>", "name, id or unique prefix of an id")
    .option("-m, --memory <size>", "maximum memory; 0 means unlimited")
    .option("--memory-reservation <size>", "memory to reserve on the node")
    .option("--memory-swap <size>", "maximum memory and swap together; -1 means unlimited swap")
    .option("--cpus <cpus>", "maximum CPUs; 0 means unlimited")
    .option("-c, --cpu-shares <n>", "weight of the container when the CPUs are busy; 1024 is usual")
    .option("--cpuset-cpus <cpus>", "CPUs that the container may use, for example 0-2")
    .option("--cpuset-mems <nodes>", "NUMA nodes whose memory the container may use, for example 0")
    .option("--blkio-weight <n>", "weight of the container when disks are busy, from 10 to 1000")
    .option("--pids-limit <n>", "maximum number of processes; -1 means the default")
    .option("--limit-ingress <rate>", "maximum rate of receiving, such as 100mbit; 0 means unlimited")
    .option("--limit-egress <rate>", "maximum rate of sending; 0 means unlimited")
    .option("--restart <policy>", "no, on-failure[:attempts], always or unless-stopped")
    .addOption(allowOpeningOption())
    .action(async (refs: string[], options: Options) => {
      const changes = { ...changesOf(options), allowOpening: options.allowOpening };
      const control = await cli.control();
      const update = async (ref: string): Promise<void> => {
        const policy = await changedPolicy(cli, ref, options);
        const { warnings } = await control.updateContainer({ ...changes, policy, ref, name: "" });
        warn(cli, ...warnings);
      };
      await changeEach(cli, refs, update, "update");
    });

export const containerRename: Verb = (program, cli) =>
  program
    .command("rename")
    .description("Rename a standalone container")
    .argument("<container>", "name, id or unique prefix of an id")
    .argument("<name>", "new name")
    .action(async (ref: string, name: string) => {
      await (await cli.control()).updateContainer({ ref, name, restart: undefined });
    });
