// The limits for disks in HostConfig.
import { fieldError } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { DiskLimits, DiskRate } from "#proto/gen/types.ts";

const rateOf = (json: Fields): DiskRate => {
  const rate = json.integer("Rate");
  if (rate < 0)
    throw fieldError("invalid", json.path("Rate"), `${rate} is negative`, "Use at least 2, or 0 for no limit");
  return { path: json.text("Path"), rate };
};

/** Undefined if the client has set none. Throws `invalid` for a negative rate. */
export const diskLimitsFromDocker = (host: Fields): DiskLimits | undefined => {
  const rates = (name: string): DiskRate[] => host.objects(name).map(rateOf);
  const limits = {
    readBps: rates("BlkioDeviceReadBps"),
    writeBps: rates("BlkioDeviceWriteBps"),
    readIops: rates("BlkioDeviceReadIOps"),
    writeIops: rates("BlkioDeviceWriteIOps"),
  };
  return Object.values(limits).some((list) => list.length > 0) ? limits : undefined;
};

const listed = (rates: readonly DiskRate[] = []) => rates.map(({ path, rate }) => ({ Path: path, Rate: rate }));

export const diskLimitsToDocker = (limits: DiskLimits | undefined) => ({
  BlkioDeviceReadBps: listed(limits?.readBps),
  BlkioDeviceWriteBps: listed(limits?.writeBps),
  BlkioDeviceReadIOps: listed(limits?.readIops),
  BlkioDeviceWriteIOps: listed(limits?.writeIops),
});

/** Throws `invalid` unless it has 16 bits, as in Docker. The managers check the exact range. */
export const weightOf = (json: Fields, name: string): number => {
  const weight = json.integer(name);
  if (weight >= 0 && weight < 2 ** 16) return weight;
  throw fieldError("invalid", json.path(name), `${weight} is out of range`, "Use a number from 10 to 1000");
};

export const deviceWeightsFromDocker = (host: Fields): DiskRate[] =>
  host.objects("BlkioWeightDevice").map((json) => ({ path: json.text("Path"), rate: weightOf(json, "Weight") }));
