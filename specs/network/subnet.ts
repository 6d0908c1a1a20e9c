import { succeeds } from "#base/attempt.ts";
import { insideOf } from "#net/ipam/addresses.ts";
import { blockOf, canonicalPrefix, hasHostBits, readBlock, within } from "#net/ipam/prefix.ts";
import { SPECIAL } from "#net/ipam/special-use.ts";
import { canonicalAddress, type Family, isAddress } from "#net/model/cidr.ts";
import type { IpamConfig } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

export const PREFIX_LENGTHS = { 4: { shortest: 8, longest: 29 }, 6: { shortest: 16, longest: 125 } } as const;

/**
 * Returns the canonical form of the address. Adds an issue and returns undefined if hosts in the subnet can't use it.
 */
const checkAddress = (issues: Issues, field: string, subnet: string, address: string): string | undefined => {
  if (isAddress(address) && insideOf({ subnet, range: "" })(address)) return canonicalAddress(address);
  const expected = isAddress(address) ? `a host address of ${subnet}` : "an IP address";
  issues.add(field, `${address} is not ${expected}`, `Use an address of ${subnet}`);
  return undefined;
};

/**
 * Validates a subnet with its range, gateway and reserved addresses. Returns its family, or undefined if it is
 * malformed.
 */
export const checkIpam = (issues: Issues, path: string, config: IpamConfig): Family | undefined => {
  const { subnet, range, gateway, reserved } = config;
  const field = `${path}.subnet`;
  const readable = succeeds(() => blockOf(subnet));
  if (!issues.check(readable, field, isNot(subnet, "a subnet"), "Write ADDRESS/LENGTH, such as 10.77.0.0/24"))
    return undefined;
  const block = blockOf(subnet);
  issues.check(!hasHostBits(subnet), field, `${subnet} has host bits set`, `Write ${canonicalPrefix(subnet)}`);
  const { shortest, longest } = PREFIX_LENGTHS[block.family];
  issues.check(block.length <= longest, field, `${subnet} is too small`, `Use /${longest} or larger`);
  issues.check(block.length >= shortest, field, `${subnet} is too large`, `Use /${shortest} or smaller`);
  for (const [prefix, what] of SPECIAL)
    issues.check(
      !within(blockOf(prefix), block),
      field,
      `${subnet} contains ${what} addresses`,
      "Use a private subnet, such as 10.77.0.0/24",
    );
  if (range !== "") {
    const part = readBlock(range);
    const reason = part === undefined ? isNot(range, "a subnet") : `${range} is outside ${subnet}`;
    issues.check(part !== undefined && within(block, part), `${path}.range`, reason, `Use a part of ${subnet}`);
  }
  const owners = new Map<string, string>();
  const note = (at: string, address: string, owner: string): void => {
    const canonical = checkAddress(issues, at, subnet, address);
    if (canonical === undefined) return;
    const other = owners.get(canonical);
    issues.check(other === undefined, at, `${address} is already ${other}`, "Use another address");
    owners.set(canonical, owner);
  };
  if (gateway !== "") note(`${path}.gateway`, gateway, "the gateway");
  for (const [name, address] of Object.entries(reserved))
    note(`${path}.reserved.${name}`, address, `reserved as ${name}`);
  return block.family;
};
