// The limits for disks in HostConfig.
import type { Fields } from "#engine-api/translate/fields.ts";
import type { DiskLimits, DiskRate } from "#proto/gen/types.ts";

/** Undefined if the client has set none. */
export const diskLimitsFromDocker = (host: Fields): DiskLimits | undefined => {
  const rates = (name: string): DiskRate[] =>
    host.objects(name).map((json) => ({ path: json.text("Path"), rate: json.integer("Rate") }));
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
