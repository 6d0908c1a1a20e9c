import type { Shipment } from "#specs/stack/shipping/ship.ts";
import { humanSize } from "#tsctl/output/human.ts";

/** A shipment as `stack plan --format` shows it. Names are empty if it has no such object. */
export type Shipped = Readonly<Record<"path" | "config" | "volume", string> & Record<"files" | "bytes", number>> & {
  readonly as: Shipment["choice"];
};

export const shippedOf = ({ source, choice, config, volume }: Shipment): Shipped => ({
  path: source.path,
  as: choice,
  config: config?.name ?? "",
  volume: volume?.source ?? "",
  files: config?.files ?? 0,
  bytes: config?.bytes ?? 0,
});

export const describeShipped = ({ path, as, volume, files, bytes }: Shipped): string => {
  const amount = `${files} ${files === 1 ? "file" : "files"}, ${humanSize(bytes)}`;
  const texts: Record<Shipped["as"], string> = {
    "read-only": `is shipped read-only (${amount})`,
    volume: `is the volume ${volume}, without files of this machine`,
    copy: `is the volume ${volume}, which gets a copy only while it is empty (${amount})`,
    empty: "is an empty read-only folder",
    bind: "stays a path on the nodes",
  };
  return `${path} ${texts[as]}\n`;
};
