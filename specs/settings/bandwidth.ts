// Settings that limit the bandwidth of each task.

import { BANDWIDTH_BITS } from "#net/model/token-bucket.ts";
import type { Issues } from "#specs/issues.ts";
import { formatRate } from "#specs/quantities.ts";
import { rateBits } from "#specs/stack/reader.ts";
import { type Scalar, type Setting, setting } from "./setting.ts";

/** Stored in bits per second. */
const rate: Scalar<number> = {
  shape: "scalar",
  placeholder: "<rate>",
  fromFlag: (read, flag, written) => read.rate(flag, written),
  fromStack: rateBits,
  render: formatRate,
};

const checkRate = (issues: Issues, field: string, bits = 0): void => {
  const { least, most } = BANDWIDTH_BITS;
  const remedy = `Use ${formatRate(least)} to ${formatRate(most)}, or 0 for no limit`;
  issues.check(bits === 0 || (bits >= least && bits <= most), field, `${formatRate(bits)} is out of range`, remedy);
};

const limit = (direction: "ingress" | "egress", title: string, verb: string): Setting =>
  setting(`task.${direction}Bits`, rate, {
    flag: `--limit-${direction}`,
    stack: `x-limit-${direction}`,
    title,
    text: `maximum rate at which a container ${verb}`,
    hint: '"100mbit"; 0 means unlimited',
    preset: "no limit",
    example: "100mbit",
    docker: "not available in Docker",
    check: checkRate,
  });

export const bandwidth: readonly Setting[] = [
  limit("ingress", "Ingress limit", "receives"),
  limit("egress", "Egress limit", "sends"),
];
