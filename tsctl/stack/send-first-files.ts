// Creates the new volumes of a deployment with their first files. Each appears whole or not at all.

import { TswarmError } from "#base/errors.ts";
import type { Shipment } from "#specs/stack/shipping/ship.ts";
import { isWritten, withChoice } from "#specs/stack/shipping/sources.ts";
import type { Cli } from "#tsctl/cli.ts";
import { askFiles } from "#tsctl/container/files/files.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { lineDisplay } from "#tsctl/output/progress.ts";
import { type FirstFiles, firstFilesOf } from "#tsctl/stack/first-files.ts";

/** Returns a function that counts bytes. Outside of terminals, each step is a line. */
const showProgress = ({ out }: Cli, path: string, total: number): ((bytes: number) => void) => {
  const display = lineDisplay(out);
  const step = out.isTTY ? 1 : 10;
  let sent = 0;
  let shown = -1;
  return (bytes) => {
    sent += bytes;
    const percent = total === 0 ? 100 : Math.floor((100 * sent) / total / step) * step;
    if (percent !== shown) display.show([`Sending ${escapeLine(path)}: ${percent}% of ${humanSize(total)}`]);
    shown = percent;
  };
};

const send = async (cli: Cli, { source, volume }: Shipment, node: string, files: FirstFiles, isQuiet: boolean) => {
  const onRead = isQuiet ? () => {} : showProgress(cli, source.path, files.bytes);
  onRead(0);
  const newVolume = { labels: volume!.labels, bytes: files.bytes };
  const value = { path: "/", keepKinds: false, containerOwner: false, onlyEmpty: true, newVolume };
  await askFiles(cli, { volume: volume!.source, node }, { $case: "write", value }, files.archive(onRead));
};

/**
 * The files of all volumes are checked before the first one is sent.
 * @param nodeIds by the name of each volume that needs its files
 */
export const sendFirstFiles = async (
  cli: Cli,
  shipments: readonly Shipment[],
  nodeIds: Readonly<Record<string, string>>,
  { quiet }: { readonly quiet?: true },
): Promise<void> => {
  exitSafely();
  const finished: string[] = [];
  const orFail = async <T>({ source }: Shipment, work: () => T | Promise<T>): Promise<T> => {
    try {
      return await work();
    } catch (cause) {
      if (!(cause instanceof TswarmError)) throw cause;
      const lines = [`nothing was deployed: can't send ${source.path}: ${cause.message}`];
      if (["invalid", "exhausted"].includes(cause.code))
        lines.push(`For a volume without these files, write ${withChoice(source, "volume")}`);
      if (finished.length > 0) lines.push(`The next deployment uses these finished volumes: ${finished.join(", ")}`);
      throw new TswarmError(cause.code, lines.join("\n"), { cause });
    }
  };
  const measured = new Map<Shipment, FirstFiles>();
  for (const shipment of shipments.filter(({ volume }) => Object.hasOwn(nodeIds, volume!.source))) {
    const { source, streamed } = shipment;
    const user = isWritten(source) ? process.getuid?.() : undefined;
    measured.set(shipment, await orFail(shipment, () => firstFilesOf(source.absolute, streamed!, user)));
  }
  for (const [shipment, files] of measured) {
    const name = shipment.volume!.source;
    await orFail(shipment, () => send(cli, shipment, nodeIds[name]!, files, quiet ?? false));
    finished.push(name);
  }
};
