// Reads the kernel's description of its own types (Documentation/bpf/btf.rst).
import { readString } from "./nlmsg.ts";

const MAGIC = 0xeb9f;
const KIND = { struct: 4, enum: 6 } as const;
const TYPE_BYTES = 12;
/** What follows a type, by kind: once, and for each of its items. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 4, 3: 12, 14: 4, 17: 4 };
const ITEM_BYTES: Readonly<Record<number, number>> = { 4: 12, 5: 12, 6: 8, 13: 8, 15: 12, 19: 12 };
const LAST_KIND = 19;

/** The methods throw RangeError for a name that the kernel does not have. */
export type Btf = {
  /** In bytes. Also finds the members of unnamed structs and unions. */
  offsetOf(struct: string, member: string): number;
  /** The names of an enum's values. */
  namesOf(enumeration: string): Map<number, string>;
};

export const parseBtf = (bytes: Uint8Array): Btf => {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const u32 = (at: number): number => view.getUint32(at, true);
  if (view.getUint16(0, true) !== MAGIC) throw new RangeError("the kernel's BTF has an unknown format");
  const first = u32(4) + u32(8);
  const strings = u32(4) + u32(16);
  const kindOf = (type: number): number => bytes[type + 7]! & 0x7f;
  const countOf = (type: number): number => u32(type + 4) & 0xff_ffff;
  const nameOf = (at: number): string => readString(bytes.subarray(strings + u32(at)))!;
  const itemsOf = (type: number): number[] =>
    Array.from({ length: countOf(type) }, (_, i) => type + TYPE_BYTES + i * ITEM_BYTES[kindOf(type)]!);

  /** The position of each type. Ids begin at 1. */
  const types: number[] = [];
  const named: number[] = [];
  for (let at = first, end = first + u32(12); at < end && kindOf(at) <= LAST_KIND;) {
    const kind = kindOf(at);
    types.push(at);
    if (kind === KIND.struct || kind === KIND.enum) named.push(at);
    at += TYPE_BYTES + (FIXED_BYTES[kind] ?? 0) + (ITEM_BYTES[kind] ?? 0) * countOf(at);
  }

  const find = (kind: keyof typeof KIND, name: string): number => {
    const mayBe = (at: number): boolean => bytes[at] === name.charCodeAt(0) && bytes[at + name.length] === 0;
    const type = named.find((at) => kindOf(at) === KIND[kind] && mayBe(strings + u32(at)) && nameOf(at) === name);
    if (type === undefined) throw new RangeError(`the kernel has no ${kind} ${name}`);
    return type;
  };
  const offsetIn = (type: number | undefined, member: string): number | undefined => {
    for (const item of type === undefined ? [] : itemsOf(type)) {
      const offset = (u32(item + 8) & 0xff_ffff) / 8;
      if (nameOf(item) === member) return offset;
      const inner = u32(item) === 0 ? offsetIn(types[u32(item + 4) - 1], member) : undefined;
      if (inner !== undefined) return offset + inner;
    }
    return undefined;
  };
  return {
    offsetOf(struct, member) {
      const offset = offsetIn(find("struct", struct), member);
      if (offset === undefined) throw new RangeError(`the kernel's struct ${struct} has no member ${member}`);
      return offset;
    },
    namesOf: (enumeration) => new Map(itemsOf(find("enum", enumeration)).map((at) => [u32(at + 4), nameOf(at)])),
  };
};
