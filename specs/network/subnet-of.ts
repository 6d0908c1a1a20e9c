import { readBlock, within } from "#net/ipam/prefix.ts";
import { familyOf } from "#net/model/cidr.ts";

const inside = (subnet: string, written: string): boolean => {
  const outer = readBlock(subnet);
  const inner = readBlock(written.includes("/") ? written : `${written}/${familyOf(written) === 4 ? 32 : 128}`);
  return outer !== undefined && inner !== undefined && within(outer, inner);
};

/**
 * Returns the index of the subnet that contains an address or range. If none contains it but only one has its family,
 * returns that one, and the validation of the subnet reports the problem. Otherwise returns -1 if no subnet has the
 * family, or -2 if several have it.
 */
export const subnetOf = (subnets: readonly string[], written: string): number => {
  const found = subnets.findIndex((subnet) => inside(subnet, written));
  if (found >= 0) return found;
  const sameFamily = subnets.flatMap((subnet, i) => (familyOf(subnet) === familyOf(written) ? [i] : []));
  return sameFamily.length > 1 ? -2 : (sameFamily[0] ?? -1);
};
