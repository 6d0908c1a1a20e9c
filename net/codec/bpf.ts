// An assembler for eBPF programs (linux/bpf.h, RFC 9669). The kernel verifies every program when it is loaded, so the
// assembler checks only what the encoding can't express.

export type Register = "r0" | "r1" | "r2" | "r3" | "r4" | "r5" | "r6" | "r7" | "r8" | "r9" | "r10";
/** A register, or a constant of 32 bits with sign. */
export type Operand = Register | number;
export type Size = keyof typeof SIZES;
export type Comparison = keyof typeof COMPARISONS;

/** An instruction before its jump has a distance. `wide`: the upper half of a constant with 64 bits. */
type Instruction = {
  readonly code: number;
  readonly dst?: Register;
  readonly src?: Register | number;
  readonly offset?: number;
  readonly value?: number;
  readonly target?: string;
  readonly wide?: true;
};
export type Line = Instruction | { readonly label: string };

const SIZES = { u32: 0x00, u16: 0x08, u8: 0x10, u64: 0x18 } as const;
const COMPARISONS = { "==": 0x10, ">": 0x20, ">=": 0x30, "&": 0x40, "!=": 0x50, "<": 0xa0, "<=": 0xb0 } as const;
const OPERATIONS = {
  "+": 0x00,
  "-": 0x10,
  "*": 0x20,
  "/": 0x30,
  "|": 0x40,
  "&": 0x50,
  "<<": 0x60,
  ">>": 0x70,
  "^": 0xa0,
} as const;
const BY_REGISTER = 0x08;

const withOperand = (code: number, operand: Operand): Pick<Instruction, "code" | "src" | "value"> =>
  typeof operand === "number" ? { code, value: operand } : { code: code | BY_REGISTER, src: operand };

/** dst = operand */
export const move = (dst: Register, operand: Operand): Line => ({ ...withOperand(0xb7, operand), dst });
/** dst = dst operation operand */
export const compute = (dst: Register, operation: keyof typeof OPERATIONS, operand: Operand): Line => ({
  ...withOperand(0x07 | OPERATIONS[operation], operand),
  dst,
});
/** Converts the lower 16 bits from network byte order. */
export const fromNetwork16 = (dst: Register): Line => ({ code: 0xdc, dst, value: 16 });
/** dst = the value at address + offset */
export const load = (size: Size, dst: Register, address: Register, offset: number): Line => ({
  code: 0x61 | SIZES[size],
  dst,
  src: address,
  offset,
});
/** The value at address + offset = operand */
export const store = (size: Size, address: Register, offset: number, operand: Operand): Line =>
  typeof operand === "number"
    ? { code: 0x62 | SIZES[size], dst: address, offset, value: operand }
    : { code: 0x63 | SIZES[size], dst: address, offset, src: operand };
/** Adds to the 64-bit value at address + offset, while other CPUs may do the same. */
export const atomicAdd = (address: Register, offset: number, src: Register): Line => ({
  code: 0xdb,
  dst: address,
  offset,
  src,
});
/** dst = the map with this file descriptor */
export const loadMap = (dst: Register, fd: number): Line => ({ code: 0x18, dst, src: 1, value: fd, wide: true });
/** dst = the address of the only value of the array with this file descriptor */
export const loadMapValue = (dst: Register, fd: number): Line => ({ code: 0x18, dst, src: 2, value: fd, wide: true });
/** Calls the kernel's function with this number, with the arguments r1 to r5. Its result is in r0; r1 to r5 are lost. */
export const call = (helper: number): Line => ({ code: 0x85, value: helper });
export const exit: Line = { code: 0x95 };
export const label = (name: string): Line => ({ label: name });
export const jump = (target: string): Line => ({ code: 0x05, target });
export const jumpIf = (dst: Register, comparison: Comparison, operand: Operand, target: string): Line => ({
  ...withOperand(0x05 | COMPARISONS[comparison], operand),
  dst,
  target,
});

const BYTES = 8;
const numberOf = (register: Register | number | undefined): number =>
  typeof register === "string" ? Number(register.slice(1)) : (register ?? 0);

/** Returns the bytes of a program. Throws if a jump leads to a label that does not exist, or that exists twice. */
export const assemble = (lines: readonly Line[]): Uint8Array => {
  const labels = new Map<string, number>();
  const instructions: Instruction[] = [];
  let length = 0;
  for (const line of lines) {
    if ("label" in line) {
      if (labels.has(line.label)) throw new Error(`label ${line.label} exists twice`);
      labels.set(line.label, length);
      continue;
    }
    instructions.push(line);
    length += line.wide ? 2 : 1;
  }
  const view = new DataView(new ArrayBuffer(length * BYTES));
  let place = 0;
  for (const { code, dst, src, offset = 0, value = 0, target, wide } of instructions) {
    const destination = target === undefined ? undefined : labels.get(target);
    if (target !== undefined && destination === undefined) throw new Error(`there is no label ${target}`);
    const at = place * BYTES;
    view.setUint8(at, code);
    view.setUint8(at + 1, numberOf(dst) | (numberOf(src) << 4));
    // The distance counts from the next instruction.
    view.setInt16(at + 2, destination === undefined ? offset : destination - place - 1, true);
    view.setInt32(at + 4, value, true);
    place += wide ? 2 : 1;
  }
  return new Uint8Array(view.buffer);
};
