// Settings that limit the use of disks. As in Docker, `service create` has no flags for them.

import type { DiskRate } from "#proto/gen/types.ts";
import { checkDeviceWeights, checkDiskRates, checkDiskWeight, parseDiskRate } from "#specs/container/disk-limits.ts";
import { formatSize, parseInteger, parseSize } from "#specs/quantities.ts";
import { DISK_RATE } from "#specs/stack/keys.ts";
import { addIssue, fields, items, missing, text, type Value } from "#specs/stack/reader.ts";
import { arrayOf, parsedBy } from "./lists.ts";
import { count } from "./scalars.ts";
import { type List, type Placed, type Setting, setting } from "./setting.ts";

type Unit = {
  readonly parse: (text: string) => number | undefined;
  readonly format: (rate: number) => string;
  readonly example: string;
};

const BYTES: Unit = { parse: parseSize, format: formatSize, example: "10m" };
const OPERATIONS: Unit = { parse: parseInteger, format: String, example: "100" };

const stackRate = (at: Value, { parse, example }: Unit): Placed<DiskRate>[] => {
  const given = fields(at, DISK_RATE);
  const item = parseDiskRate(`${text(given.path)}:${text(given.rate)}`, parse);
  if (item !== undefined) return [{ item, at }];
  addIssue(given.rate ?? missing(at, "rate"), "is not a rate", `Write it like "${example}"`);
  return [];
};

const rates = (unit: Unit): List<DiskRate[], DiskRate> => ({
  ...arrayOf("<path:rate>", "<path>"),
  json: "rates",
  fromFlag: parsedBy((written) => parseDiskRate(written, unit.parse), "a disk with a rate", `/dev/sda:${unit.example}`),
  removes: (_, __, written) => (item) => item.path === written,
  fromStack: (value) => items(value).flatMap((at) => stackRate(at, unit)),
  render: ({ path, rate }) => `${path}:${unit.format(rate)}`,
});

const limit = (name: "readBps" | "writeBps" | "readIops" | "writeIops", dockerName: string, unit: Unit) => {
  const verb = name.startsWith("read") ? "read" : "write";
  const [suffix, what] = unit === BYTES ? ["bps", "bytes"] : ["iops", "operations"];
  return setting(`task.container.diskLimits.${name}`, rates(unit), {
    run: `--device-${verb}-${suffix}`,
    stack: `blkio_config.device_${verb}_${suffix}`,
    api: { container: `HostConfig.${dockerName}` },
    title: `Disk limit, ${verb} ${what}`,
    text: `a disk with the ${what} per second that the container may ${verb}`,
    hint: `"/dev/sda:${unit.example}"`,
    example: `/dev/sda:${unit.example}`,
    check: checkDiskRates,
  });
};

export const diskLimits: readonly Setting[] = [
  limit("readBps", "BlkioDeviceReadBps", BYTES),
  limit("writeBps", "BlkioDeviceWriteBps", BYTES),
  limit("readIops", "BlkioDeviceReadIOps", OPERATIONS),
  limit("writeIops", "BlkioDeviceWriteIOps", OPERATIONS),
  setting("task.container.diskWeight", count, {
    run: "--blkio-weight",
    api: { container: "HostConfig.BlkioWeight" },
    title: "Disk weight",
    text: "weight of the container when disks are busy, from 10 to 1000",
    example: "300",
    check: checkDiskWeight,
  }),
  setting(
    "task.container.deviceWeights",
    { ...rates(OPERATIONS), placeholder: "<path:weight>" },
    {
      run: "--blkio-weight-device",
      api: { container: "HostConfig.BlkioWeightDevice" },
      title: "Weights on disks",
      text: "a disk with the weight of the container on it",
      hint: '"/dev/sda:300"',
      example: "/dev/sda:300",
      check: checkDeviceWeights,
    },
  ),
];
