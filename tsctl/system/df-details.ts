// `tsctl system df --verbose`: the disk usage of each image, container and volume of the connected node.
import { fieldError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { containerState } from "#proto/model/container.ts";
import { imageSharing } from "#proto/model/image.ts";
import type { Cli } from "#tsctl/cli.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { imageRows } from "#tsctl/output/images.ts";
import { type ListLayout, type ListOptions, printList, type Row, shortId } from "#tsctl/output/list.ts";

const layoutOf = (headers: Readonly<Record<string, string>>): ListLayout => ({
  headers,
  columns: Object.keys(headers),
  key: "ID",
});

const IMAGES = layoutOf({
  Repository: "REPOSITORY",
  Tag: "TAG",
  ID: "IMAGE ID",
  CreatedSince: "CREATED",
  Size: "SIZE",
  SharedSize: "SHARED SIZE",
  UniqueSize: "UNIQUE SIZE",
  Containers: "CONTAINERS",
});
const CONTAINERS = layoutOf({ ID: "CONTAINER ID", Image: "IMAGE", Size: "SIZE", State: "STATE", Names: "NAMES" });
const VOLUMES = layoutOf({ Name: "VOLUME NAME", Links: "LINKS", Size: "SIZE" });

/** Sizes that the node can't find in time are absent. */
const sizeText = (bytes: number | undefined): string => (bytes === undefined ? "N/A" : humanSize(bytes));

const sortedBy = (field: string, rows: Row[]): Row[] =>
  rows.sort((a, b) => naturalOrder(String(a[field]), String(b[field])));

const readDetails = async (cli: Cli, options: ListOptions) => {
  const local = await cli.local();
  const [{ images }, { tasks }, { volumes }, { containers: written, buildCacheBytes }] = await Promise.all([
    local.listImages({}),
    local.listContainers({ ref: "" }),
    local.listVolumes({ filters: [], size: true }),
    local.diskUsage({}),
  ]);
  const ofImages = imageSharing(images, tasks).flatMap(({ image, sharedBytes, containers }) =>
    imageRows([image], cli.now(), options).map((row) => ({
      ...row,
      SharedSize: humanSize(sharedBytes),
      UniqueSize: humanSize(Math.max(0, image.sizeBytes - sharedBytes)),
      Containers: containers,
    })),
  );
  const ofContainers = tasks.map((task) => ({
    ID: shortId(task.id, options),
    Image: task.spec?.container?.image ?? "",
    Size: sizeText(written[task.id]),
    State: containerState(task),
    Names: task.name,
  }));
  const ofVolumes = volumes.map(({ name, tasks: users, sizeBytes }) => ({
    Name: name,
    Links: users.length,
    Size: sizeText(sizeBytes),
  }));
  return {
    Images: sortedBy("Repository", ofImages),
    Containers: sortedBy("Names", ofContainers),
    Volumes: sortedBy("Name", ofVolumes),
    BuildCache: humanSize(buildCacheBytes),
  };
};

export const printDiskDetails = async (cli: Cli, options: ListOptions): Promise<void> => {
  if (options.format !== undefined && options.format !== "json")
    throw fieldError("invalid", "--format", "--verbose shows several tables", "Use --format json");
  const details = await readDetails(cli, options);
  if (options.format === "json") return cli.out.write(`${JSON.stringify(details)}\n`);
  const tables = [
    ["Images", IMAGES, details.Images],
    ["Containers", CONTAINERS, details.Containers],
    ["Local Volumes", VOLUMES, details.Volumes],
  ] as const;
  for (const [title, layout, rows] of tables) {
    cli.out.write(`${title} space usage:\n\n`);
    printList(cli, layout, rows, options);
    cli.out.write("\n");
  }
  cli.out.write(`Build cache usage: ${details.BuildCache}\n`);
};
