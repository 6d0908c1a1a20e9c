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
