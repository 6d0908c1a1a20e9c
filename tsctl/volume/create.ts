import { throwIfInvalid } from "#base/errors.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { labelPairs } from "#specs/flags/pairs.ts";
import type { Verb } from "#tsctl/cli.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { collect } from "#tsctl/output/list.ts";
import { clusterVolumeRefusal } from "#tsctl/volume/cluster-volumes.ts";
import { placeForVolume } from "#tsctl/volume/place.ts";

type Flags = { driver: string; opt: string[]; label: string[]; node?: string };

const EXAMPLES = `
Examples:
  tsctl volume create data
  tsctl volume create --opt type=nfs --opt device=:/export --opt o=addr=10.0.0.5,rw shared

Volumes are usually created by the tasks that use them. See docs/reference/volumes.md.`;

const CLUSTER_VOLUMES = clusterVolumeRefusal(
  ..."availability group limit-bytes required-bytes scope secret sharing topology-preferred topology-required type"
    .split(" ")
    .map((name) => `--${name} <value>`),
);

export const volumeCreate: Verb = (noun, cli) =>
  refusedOptions(noun.command("create"), CLUSTER_VOLUMES)
    .description("Create a volume on one node")
    .argument("[name]", "name of the volume (default: a random one)")
    .option("-d, --driver <driver>", 'only "local" is supported', "local")
    .option(
      "-o, --opt <key=value>",
      "set a driver option: type, device or o, as for mount(8) (repeatable)",
      collect,
      [],
    )
    .option("--label <key=value>", "add a label (repeatable)", collect, [])
    .option(
      "--node <node>",
      "create it on this node: name, hostname or id (default: where it exists, else the connected node)",
    )
    .addHelpText("after", EXAMPLES)
    .action(async (name: string | undefined, flags: Flags) => {
      const problem = driverProblem(flags.driver);
      throwIfInvalid("The command", problem === undefined ? [] : [{ field: "--driver", ...problem }]);
      const [driverOpts, labels] = [labelPairs("--opt", flags.opt), labelPairs("--label", flags.label)];
      const place = await placeForVolume(cli, flags.node);
      const { volume } = await (await cli.control()).createVolume({ name: name ?? "", ...place, driverOpts, labels });
      cli.out.write(`${volume!.name}\n`);
    });
