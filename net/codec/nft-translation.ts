// Encodes the rule "dnat to numgen random mod n map @m[:port]", with the same expressions as libnftables. Reference:
// linux/netfilter/nf_tables.h.
import { type Family, familyNumber } from "./address.ts";
import { type NftExpression, u32be, writeValue } from "./nft-transaction.ts";
import { type MessageWriter, readU32 } from "./nlmsg.ts";

const REG_1 = 1;
const REG_2 = 2;
const META = { DREG: 1, KEY: 2, L4PROTO: 16 } as const;
const CMP = { SREG: 1, OP: 2, DATA: 3, EQ: 0 } as const;
const NUMGEN = { DREG: 1, MODULUS: 2, TYPE: 3, OFFSET: 4, RANDOM: 1 } as const;
const LOOKUP = { SET: 1, SREG: 2, DREG: 3 } as const;
const IMMEDIATE = { DREG: 1, DATA: 2 } as const;
const NAT = { TYPE: 1, FAMILY: 2, REG_ADDR_MIN: 3, REG_PROTO_MIN: 5, FLAGS: 7, DNAT: 1 } as const;
/** NF_NAT_RANGE_PROTO_SPECIFIED. The kernel adds the flag for addresses itself. */
const WITH_PORT = 2;

export type Translation = {
  readonly family: Family;
  /** Name of the map from indexes to addresses of that family. */
  readonly map: string;
  /** The n of the rule: indexes are 0 to n - 1. At least 1. */
  readonly modulus: number;
  /** `protocol`: the IP protocol number. Absent: the rule matches every protocol and keeps the port. */
  readonly port?: { readonly protocol: number; readonly target: number };
};

export const translation = ({ family, map, modulus, port }: Translation): NftExpression[] => [
  ...(port === undefined ? [] : matchProtocol(port.protocol)),
  {
    name: "numgen",
    write: (w) => {
      number(w, NUMGEN.DREG, REG_1);
      number(w, NUMGEN.MODULUS, modulus);
      number(w, NUMGEN.TYPE, NUMGEN.RANDOM);
      number(w, NUMGEN.OFFSET, 0);
    },
  },
  {
    name: "lookup",
    write: (w) => {
      number(w, LOOKUP.SREG, REG_1);
      number(w, LOOKUP.DREG, REG_1);
      w.attrString(LOOKUP.SET, map);
    },
  },
  ...(port === undefined ? [] : [loadPort(port.target)]),
  {
    name: "nat",
    write: (w) => {
      number(w, NAT.TYPE, NAT.DNAT);
      number(w, NAT.FAMILY, familyNumber(family));
      number(w, NAT.REG_ADDR_MIN, REG_1);
      if (port === undefined) return;
      number(w, NAT.REG_PROTO_MIN, REG_2);
      number(w, NAT.FLAGS, WITH_PORT);
    },
  },
];

/** The key of an element in the map: an index in the host's byte order, as numgen writes it. */
export const indexKey = (index: number): Uint8Array => new Uint8Array(Uint32Array.of(index).buffer);

/** The inverse of `indexKey`. Undefined for a key of another length. */
export const indexOfKey = (key: Uint8Array): number | undefined => (key.length === 4 ? readU32(key) : undefined);

const number = (w: MessageWriter, attribute: number, value: number): void => void w.attr(attribute, u32be(value));

const matchProtocol = (protocol: number): NftExpression[] => [
  {
    name: "meta",
    write: (w) => {
      number(w, META.KEY, META.L4PROTO);
      number(w, META.DREG, REG_1);
    },
  },
  {
    name: "cmp",
    write: (w) => {
      number(w, CMP.SREG, REG_1);
      number(w, CMP.OP, CMP.EQ);
      writeValue(w, CMP.DATA, Uint8Array.of(protocol));
    },
  },
];

const loadPort = (port: number): NftExpression => ({
  name: "immediate",
  write: (w) => {
    number(w, IMMEDIATE.DREG, REG_2);
    writeValue(w, IMMEDIATE.DATA, Uint8Array.of(port >>> 8, port & 0xff));
  },
});
