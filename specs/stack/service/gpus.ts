// Reads `gpus:` of a service and `deploy.resources.reservations.devices`, which have the same format.
import type { Device } from "#proto/gen/types.ts";
import { gpuDevices, gpuIds } from "#specs/container/gpus.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { GPU } from "#specs/stack/keys.ts";
import { addIssue, fields, isNothing, text, textOrItems, texts, type Value } from "#specs/stack/reader.ts";

const idsOf = (at: Value): { readonly ids: readonly string[] | undefined; readonly driver: string } => {
  if (at.node.kind !== "mapping") return { ids: gpuIds(text(at)), driver: "" };
  const given = fields(at, GPU);
  const ids = isNothing(given.device_ids) ? gpuIds(text(given.count) || "all") : texts(given.device_ids);
  return { ids, driver: text(given.driver) };
};

export const stackGpus = (value: Value | undefined): Placed<Device>[] =>
  textOrItems(value).flatMap((at) => {
    const { ids, driver } = idsOf(at);
    const devices = ids && gpuDevices(ids, driver);
    if (devices === undefined)
      addIssue(at, "is not a number of GPUs with a known driver", "Write all, 1 or device_ids");
    return (devices ?? []).map((item) => ({ item, at }));
  });
