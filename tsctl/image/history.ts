import type { HistoryEntry, ImageConfiguration } from "#engine-api/translate/image/config.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type PlatformOption, platformOption } from "#tsctl/image/options.ts";
import { ago } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList, type Row, shortText } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: { CreatedSince: "CREATED", CreatedBy: "CREATED BY", Layer: "LAYER", Comment: "COMMENT" },
  columns: ["CreatedSince", "CreatedBy", "Layer", "Comment"],
  key: "CreatedBy",
};

const MAX_LENGTH = 60;

/** One row for each step of the build, the last one first. */
const historyRows = (
  history: readonly HistoryEntry[],
  now: number,
  { trunc, human }: { trunc: boolean; human: boolean },
): Row[] =>
  history.toReversed().map(({ created, created_by: by = "", comment = "", empty_layer: isEmpty = false }) => ({
    CreatedSince: human && created !== undefined ? ago(Date.parse(created), now) : (created ?? "N/A"),
    CreatedBy: shortText(by, MAX_LENGTH, { trunc }),
    Layer: !isEmpty,
    Comment: comment,
  }));

export const imageHistory: Verb = (noun, cli) =>
  listOptions(LAYOUT, platformOption(noun.command("history")).description("Show how an image was built"))
    .argument("<image>", "name, digest or unique prefix of a digest")
    .option("-H, --human", "show how long ago steps were run; --human=false shows the times", true)
    .action(async (ref: string, options: ListOptions & PlatformOption & { human: boolean }) => {
      const { config } = await (await cli.local()).inspectImage({ ref, platform: options.platform });
      const { history } = JSON.parse(config) as ImageConfiguration;
      printList(cli, LAYOUT, historyRows(history ?? [], cli.now(), options), options);
    });
