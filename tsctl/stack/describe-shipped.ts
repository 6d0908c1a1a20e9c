import type { Shipment } from "#specs/stack/shipping/ship.ts";
import { humanSize } from "#tsctl/output/human.ts";

/** A shipment as `stack plan --format` shows it. Names are empty if it has no such object. */
export type Shipped = Readonly<Record<"path" | "config" | "volume", string> & Record<"files" | "bytes", number>> & {
  readonly as: Shipment["choice"];
};

/** @param newVolumes has the names of the volumes that get a stream of files */
export const shippedOf = (
  { source, choice, config, volume }: Shipment,
  newVolumes: Readonly<Record<string, string>>,
): Shipped => ({
  path: source.path,
  as: choice === "copy" && config === undefined && !Object.hasOwn(newVolumes, volume!.source) ? "volume" : choice,
  config: config?.name ?? "",
  volume: volume?.source ?? "",
  files: config?.files ?? 0,
  bytes: config?.bytes ?? 0,
});

export const describeShipped = ({ path, as, config, volume, files, bytes }: Shipped): string => {
  const amount = `${files} ${files === 1 ? "file" : "files"}, ${humanSize(bytes)}`;
  const texts: Record<Shipped["as"], string> = {
    "read-only": `is shipped read-only (${amount})`,
    volume: `is the volume ${volume}, which gets no files of this machine`,
    copy:
      config === ""
        ? `is the new volume ${volume}, which begins with a copy of it`
        : `is the volume ${volume}, which gets a copy only while it is empty (${amount})`,
    empty: "is an empty read-only folder",
    bind: "stays a path on the nodes",
  };
  return `${path} ${texts[as]}\n`;
};
