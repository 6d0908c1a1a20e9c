// Reads the programs of an object file that clang has made for eBPF (ELF with 64 bits, little-endian). Pure.
import { assert } from "#base/assert.ts";

/** `references`: the name of a map or variable, by the offset of the instruction that loads its address. */
export type ElfProgram = { readonly name: string; readonly code: Buffer; readonly references: [number, string][] };

const SECTION_TYPES = { symbols: 2, relocations: 9 } as const;
const SYMBOL_TYPES = { object: 1, function: 2 } as const;

const recordsOf = (bytes: Buffer, size: number): Buffer[] =>
  Array.from({ length: bytes.length / size }, (_, i) => bytes.subarray(i * size, (i + 1) * size));

export const programsIn = (file: Buffer): ElfProgram[] => {
  const part = (at: number, length: number): Buffer => file.subarray(at, at + length);
  const sections = recordsOf(part(file.readUInt32LE(40), 64 * file.readUInt16LE(60)), 64).map((header) => ({
    type: header.readUInt32LE(4),
    bytes: part(header.readUInt32LE(24), header.readUInt32LE(32)),
    link: header.readUInt32LE(40),
    target: header.readUInt32LE(44),
  }));
  const table = sections.find(({ type }) => type === SECTION_TYPES.symbols)!;
  const names = sections[table.link]!.bytes;
  const symbols = recordsOf(table.bytes, 24).map((record) => ({
    name: names.toString("latin1", record.readUInt32LE(), names.indexOf(0, record.readUInt32LE())),
    type: record[4]! & 0xf,
    section: record.readUInt16LE(6),
    length: record.readUInt32LE(16),
  }));
  return symbols
    .filter(({ type }) => type === SYMBOL_TYPES.function)
    .map(({ name, section, length }) => {
      const code = sections[section]!.bytes;
      assert(code.length === length, `${name} needs a section of its own, or must be INLINE`);
      const references = sections
        .filter(({ type, target }) => type === SECTION_TYPES.relocations && target === section)
        .flatMap(({ bytes }) => recordsOf(bytes, 16))
        .map((record): [number, string] => {
          const symbol = symbols[record.readUInt32LE(12)]!;
          assert(symbol.type === SYMBOL_TYPES.object, `${name} refers to something that is neither MAP nor SHARED`);
          return [record.readUInt32LE(), symbol.name];
        });
      return { name, code, references };
    });
};
