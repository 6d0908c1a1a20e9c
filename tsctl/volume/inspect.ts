import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";

export const volumeInspect: Verb = (noun, cli) =>
  inspectOptions(
    "{{.Mountpoint}}",
    noun.command("inspect").description("Show details of volumes, on each node that has them"),
  )
    .argument("<volume...>", "name of a volume")
    .action(async (names: string[], options: InspectOptions) => {
      const filters = [{ key: "name", values: names }];
      const { volumes, warnings } = await (await cli.control()).listVolumes({ filters, size: false });
      warn(cli, ...warnings);
      const found = await findEach(cli, names, async (name) => {
        const named = volumes.filter((volume) => volume.name === name);
        if (named.length > 0) return named;
        throw fieldError("not_found", "volume", `there is no volume ${name}`, "See `tsctl volume ls`");
      });
      const all = found.flat();
      const objects = all.map((volume) => plain(volume));
      await printWithDockerPaths(cli, objects, options, (docker) => all.map(docker.volumeToDocker));
    });
