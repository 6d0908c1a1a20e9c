import type { Command } from "commander";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Task } from "#proto/gen/types.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { readFileSizes } from "#tsctl/container/files/file-sizes.ts";
import { imageDetails } from "#tsctl/image/details.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";

type Options = InspectOptions & { size?: true; type?: string };
type Found = { readonly task: Task } | { readonly image: object };

const findTask = async (cli: Cli, ref: string): Promise<Found> => ({
  task: (await (await cli.control()).getTask({ ref })).task!,
});

const findImage = async (cli: Cli, ref: string): Promise<Found> => ({
  image: await imageDetails(await cli.local(), ref),
});

/** As in Docker, a container wins over an image with the same name. */
const findAny = (cli: Cli, ref: string): Promise<Found> =>
  findTask(cli, ref).catch((noTask) => {
    if (TswarmError.from(noTask).code !== "not_found") throw noTask;
    return findImage(cli, ref).catch((noImage) => {
      // Not every name of a task is valid for an image.
      throw ["not_found", "invalid"].includes(TswarmError.from(noImage).code) ? noTask : noImage;
    });
  });

const finderFor = (type: string | undefined): typeof findAny => {
  if (type === undefined) return findAny;
  if (type === "image") return findImage;
  if (type === "container" || type === "task") return findTask;
  const reason = "this command shows containers, tasks and images";
  throw fieldError("unsupported", "--type", reason, "Use the command of that type, such as `tsctl network inspect`");
};

const show = async (cli: Cli, refs: readonly string[], find: typeof findAny, options: Options): Promise<void> => {
  const found = await findEach(cli, refs, (ref) => find(cli, ref));
  const ids = found.flatMap((item) => ("task" in item ? [item.task.id] : []));
  const readSizes = async () => readFileSizes(cli, (await (await cli.control()).listNodes({ filters: [] })).nodes, ids);
  const sizesOf = options.size && ids.length > 0 ? await readSizes() : undefined;
  const objects = found.map((item) => ("task" in item ? plain({ ...item.task, ...sizesOf?.(item.task) }) : item.image));
  await printWithDockerPaths(cli, objects, options, async (docker) => {
    const networks = ids.length > 0 ? await docker.readNetworks(cli) : new Map();
    return found.map((item) => ("task" in item ? docker.taskView(item.task, networks) : {}));
  });
};

const inspectCommand = (parent: Command): Command =>
  inspectOptions("{{.Status.State}}", parent.command("inspect")).option(
    "-s, --size",
    "add the bytes that containers have written (SizeRw), and with their images (SizeRootFs)",
  );

/** `tsctl container inspect`. */
export const containerInspect: Verb = (noun, cli) =>
  inspectCommand(noun)
    .description("Show details of containers and tasks")
    .argument("<container...>", 'name such as "web.1", id or unique prefix of an id')
    .action((refs: string[], options: Options) => show(cli, refs, findTask, options));

/** `tsctl inspect`, which shows images too. */
export const inspect: Verb = (program, cli) =>
  inspectCommand(program)
    .description("Show details of containers, tasks and images")
    .argument("<name...>", 'name such as "web.1" or "nginx:1.27", id or unique prefix of an id')
    .option("--type <type>", 'only look for this type: "container", "task" or "image"')
    .action((refs: string[], options: Options) => show(cli, refs, finderFor(options.type), options));
