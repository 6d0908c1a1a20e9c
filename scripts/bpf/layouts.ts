// Finds the maps and the exported types of a program in its BTF, as `bpftool --json btf dump` prints it. Pure.
import type { MapShape } from "#net/kernel/bpf-object.ts";

type Member = { readonly name: string; readonly type_id: number; readonly bits_offset: number };

export type BtfType = {
  readonly kind: string;
  readonly name: string;
  readonly type_id: number;
  readonly size: number;
  readonly nr_elems: number;
  readonly members: readonly Member[];
  readonly values: readonly { readonly name: string; readonly val: number }[];
  readonly vars: readonly { readonly type_id: number; readonly size: number }[];
};

export type Layouts = { readonly maps: Record<string, MapShape>; readonly constants: Record<string, unknown> };

const ARRAY = 2;

export const camelCase = (name: string): string =>
  name.toLowerCase().replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());

export const layoutsOf = (types: readonly BtfType[]): Layouts => {
  const typeOf = ({ type_id }: { readonly type_id: number }): BtfType => types[type_id - 1]!;
  const offsetsOf = ({ members }: BtfType, base: number): [string, number][] =>
    members.flatMap((member): [string, number][] => {
      const at = base + member.bits_offset / 8;
      if (member.name === "(anon)") return offsetsOf(typeOf(member), at);
      return member.name.startsWith("_") ? [] : [[camelCase(member.name), at]];
    });
  const constantsOf = (type: BtfType): Record<string, unknown> => {
    const own = type.name.toUpperCase();
    if (type.kind === "STRUCT") return { [own]: { ...Object.fromEntries(offsetsOf(type, 0)), bytes: type.size } };
    if (own === "CONSTANTS") return Object.fromEntries(type.values.map(({ name, val }) => [name, val]));
    return {
      [own]: Object.fromEntries(type.values.map(({ name, val }) => [camelCase(name.slice(own.length + 1)), val])),
    };
  };
  /** libbpf's `__uint` stores a number as the length of an array. */
  const shapeOf = ({ members }: BtfType): MapShape => {
    const [type = 0, keyBytes = 0, valueBytes = 0, entries = 0, flags = 0] = members.map(
      (member) => typeOf(typeOf(member)).nr_elems,
    );
    return { type, keyBytes, valueBytes, entries, flags };
  };
  const { maps, constants }: Layouts = { maps: {}, constants: {} };
  for (const section of types.filter(({ kind }) => kind === "DATASEC"))
    for (const placed of section.vars) {
      const [name, type] = [camelCase(typeOf(placed).name), typeOf(typeOf(placed))];
      if (section.name === "exports") Object.assign(constants, constantsOf(type));
      else if (section.name === ".maps") maps[name] = shapeOf(type);
      else maps[name] = { type: ARRAY, keyBytes: 4, valueBytes: placed.size, entries: 1, flags: 0, isVariable: true };
    }
  return { maps, constants };
};
