// GPUs in a container, in the format of `docker run --gpus` and of Compose. They are CDI devices, which the vendor's tools
// describe on each node, such as "nvidia.com/gpu=0".
import type { Device } from "#proto/gen/types.ts";
import { ALL_PERMISSIONS, isCdiName } from "./devices.ts";

/** The vendors of CDI devices, by the names of drivers that Docker has. */
const VENDORS = new Map(Object.entries({ "": "nvidia.com", nvidia: "nvidia.com", amd: "amd.com" }));

/** `ids`: their numbers or UUIDs, or complete names of CDI devices. Undefined if the driver is unknown. */
export const gpuDevices = (ids: readonly string[], driver = ""): Device[] | undefined => {
  const vendor = VENDORS.get(driver === "cdi" ? "" : driver);
  if (vendor === undefined) return undefined;
  return ids.map((id) => {
    const name = isCdiName(id) ? id : `${vendor}/gpu=${id}`;
    return { source: name, target: name, permissions: ALL_PERMISSIONS };
  });
};

/** The ids of so many GPUs. */
export const gpuIds = (count: string): string[] | undefined => {
  if (count === "all" || count === "-1") return ["all"];
  return /^[1-9]\d?$/.test(count) ? Array.from({ length: Number(count) }, (_, i) => String(i)) : undefined;
};

/** Parses "all", "2" or "device=0,1". Returns undefined if the text is malformed. */
export const parseGpus = (written: string): Device[] | undefined => {
  const [, listed] = /^"?device=([^"]+)"?$/.exec(written) ?? [];
  const ids = listed?.split(",") ?? gpuIds(written);
  return ids && gpuDevices(ids);
};

export const renderGpu = ({ source }: Device): string => `device=${source}`;
