// Connects the compiled programs of net/bpf/gen with their maps.
import { type BpfMap, createMap } from "./bpf.ts";

export type MapShape = {
  readonly type: number;
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly entries: number;
  readonly flags: number;
  /** Programs use the address of its only value. */
  readonly isVariable?: boolean;
};

export type ShapedMap = BpfMap & MapShape;

export type CompiledProgram<Name extends string> = {
  /** In Base64. */
  readonly code: string;
  /** The offsets of the instructions that load a map. */
  readonly references: readonly (readonly [number, Name])[];
};

/** In the place of the source register (RFC 9669, section 5.4). */
const PSEUDO = { map: 1 << 4, value: 2 << 4 } as const;

export const createShapedMap = (shape: MapShape, name: string): ShapedMap => ({
  ...shape,
  ...createMap(shape.keyBytes, shape.valueBytes, shape.entries, shape.type, shape.flags, name),
});

/** Returns the bytes that the kernel can load. */
export const linkProgram = <Name extends string>(
  { code, references }: CompiledProgram<Name>,
  maps: Readonly<Record<NoInfer<Name>, ShapedMap>>,
): Uint8Array => {
  const bytes = Buffer.from(code, "base64");
  for (const [at, name] of references) {
    bytes[at + 1]! |= maps[name].isVariable ? PSEUDO.value : PSEUDO.map;
    // The compiler has left the offset within a variable here. The kernel wants it in the second half of the instruction.
    bytes.copyWithin(at + 12, at + 4, at + 8);
    bytes.writeInt32LE(maps[name].fd, at + 4);
  }
  return bytes;
};
