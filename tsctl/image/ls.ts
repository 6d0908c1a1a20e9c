import { filterValues } from "#specs/filters.ts";
import { filterImages } from "#specs/image-filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { imageRows } from "#tsctl/output/images.ts";
import { type ListOptions, listOptions, printList, toFilters } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: {
    Repository: "REPOSITORY",
    Tag: "TAG",
    ID: "IMAGE ID",
    CreatedSince: "CREATED",
    Size: "SIZE",
    Layers: "LAYERS",
    InUse: "IN USE",
    Digest: "DIGEST",
  },
  columns: ["Repository", "Tag", "ID", "CreatedSince", "Size"],
  key: "ID",
};

const FILTERS = ["dangling", "label", "reference", "before", "since"];

type Options = ListOptions & { readonly filter: string[]; readonly digests?: true };

const TREE = { flags: ["--tree"], reason: "on a node, a name has the image of only one platform" };

export const imageLs: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    refusedOptions(noun.command("ls"), TREE).alias("list").description("List images on the connected node"),
    FILTERS,
  )
    .argument("[repository]", "show only this repository, or repository:tag; * stands for any text without a slash")
    .option("-a, --all", "show images without a name too; they are always shown")
    .option("--digests", "show digests")
    .action(async (reference: string | undefined, options: Options) => {
      const given = reference === undefined ? options.filter : [...options.filter, `reference=${reference}`];
      const filters = toFilters(given);
      const local = await cli.local();
      const { images } = await local.listImages({});
      const createdAt = new Map<string, number>();
      for (const ref of [...filterValues(filters, "before"), ...filterValues(filters, "since")]) {
        const { digest } = await local.inspectImage({ ref });
        createdAt.set(ref, images.find((image) => image.digest === digest)?.createdAt ?? 0);
      }
      const selected = filterImages(images, filters, cli.now(), (ref) => createdAt.get(ref)!);
      const columns = options.digests ? LAYOUT.columns.toSpliced(2, 0, "Digest") : LAYOUT.columns;
      printList(cli, { ...LAYOUT, columns }, imageRows(selected, cli.now(), options), options);
    });
