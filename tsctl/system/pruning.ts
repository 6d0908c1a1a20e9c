// The steps of `tsctl system prune`. Each is also a command of its own.

import * as unused from "#client/remove-unused.ts";
import type { Filter } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { isAtRest } from "#proto/model/container.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isPruned, PRUNE_FILTERS } from "#specs/filters.ts";
import type { Cli } from "#tsctl/cli.ts";
import { askTime, parseTime } from "#tsctl/flags/time.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { toFilters } from "#tsctl/output/list.ts";
import { askForDisk, type NodeOptions } from "#tsctl/system/nodes.ts";

/** Parses the filters of a `prune` command. The managers expect the times of `until` as ms since the epoch. */
export const pruneFilters = async (cli: Cli, written: readonly string[]): Promise<Filter[]> => {
  const filters = toFilters(written);
  const until = filters.find(({ key }) => key === "until");
  if (until === undefined) return filters;
  const times = until.values.map((value) => parseTime(value, "--filter"));
  const now = await askTime(cli);
  const others = filters.filter((filter) => filter !== until);
  return [...others, { key: "until", values: times.map((time) => String(time(now))) }];
};

/** `label!` also spares containers whose image has the label. Only nodes know the labels of images. */
const unlessSparedByImage = async (cli: Cli, tasks: Task[], filters: readonly Filter[]): Promise<Task[]> => {
  if (!filters.some(({ key }) => key === "label!")) return tasks;
  const { images } = await (await cli.local()).listImages({});
  return tasks.filter((task) => {
    const image = images.find(({ digest }) => digest === task.spec?.container?.imageDigest);
    if (image === undefined)
      warn(cli, `${task.name} is kept: the labels of its image are unknown. Remove it with \`tsctl rm\``);
    return image !== undefined && isPruned(filters, task, { ...image.labels, ...task.spec?.container?.labels });
  });
};

/** Removes the standalone containers that don't run, and prints their ids. The filters of `ps` work too. */
export const pruneContainers = async (cli: Cli, filters: readonly Filter[]): Promise<void> => {
  const control = await cli.control();
  const { prune = [], list = [] } = Object.groupBy(filters, ({ key }) =>
    PRUNE_FILTERS.includes(key) ? "prune" : "list",
  );
  const { tasks } = await control.listTasks({ filters: [{ key: "is-task", values: ["false"] }, ...list] });
  let heading = "Deleted Containers:\n";
  const matching = tasks.filter((task) => isAtRest(task) && isPruned(prune, task, task.spec?.container?.labels));
  for (const task of await unlessSparedByImage(cli, matching, prune))
    if (await unused.pruneContainer(control, task)) {
      cli.out.write(`${heading}${task.id}\n`);
      heading = "";
    }
};

/** Removes unused networks, and prints their names. */
export const pruneNetworks = async (cli: Cli, filters: Filter[]): Promise<void> => {
  const { removed } = await (await cli.control()).pruneNetworks({ filters });
  if (removed.length === 0) return;
  const names = removed.map((network) => objectName(network)).sort();
  cli.out.write(`Deleted Networks:\n${names.join("\n")}\n`);
};

/** Deletes unused volumes, prints their names, and returns their size. */
export const pruneVolumes = async (cli: Cli, given: readonly Filter[], all: boolean): Promise<number> => {
  const control = await cli.control();
  const filters = [...given, { key: "dangling", values: ["true"] }];
  const { volumes, warnings } = await control.listVolumes({ filters, size: true });
  warn(cli, ...warnings);
  const { removed, bytes } = await unused.pruneVolumes(control, volumes, all);
  if (removed.length > 0)
    cli.out.write(`Deleted Volumes:\n${removed.map(({ name, hostname }) => `${name} (${hostname})\n`).join("")}\n`);
  return bytes;
};

export type PruneOptions = NodeOptions & { readonly filter: string[]; readonly all?: true; readonly force?: true };

/**
 * Removes unused images, prints their digests, and returns the bytes that became free.
 * @param given the result of `pruneFilters`
 */
export const pruneImages = async (
  cli: Cli,
  options: PruneOptions,
  given: readonly Filter[],
  buildCache = false,
): Promise<number> => {
  // Times are in seconds, as in Docker's API.
  const filters = given.map(({ key, values }) => ({
    key,
    values: key === "until" ? values.map((ms) => String(Number(ms) / 1_000)) : values,
  }));
  const answers = await askForDisk(cli, options, {
    images: true,
    named: options.all ?? false,
    filters,
    buildCache,
  });
  for (const { hostname, deletedImages } of answers)
    for (const digest of deletedImages) cli.out.write(`Deleted: ${digest}${hostname && ` (${hostname})`}\n`);
  return answers.reduce((sum, { reclaimedBytes }) => sum + reclaimedBytes, 0);
};
