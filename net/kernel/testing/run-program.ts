// For tests and benchmarks: lets the kernel run an eBPF program with a frame (BPF_PROG_TEST_RUN).
import { addressOf, call } from "#base/linux/glibc.ts";
import { assemble, load, store } from "#net/codec/bpf.ts";
import { attributes, bpf, loadPacketProgram, SCHED_CLS } from "#net/kernel/bpf.ts";

/** In struct __sk_buff. */
const SKB = { mark: 8, scratch: 48, class: 72, bytes: 192 } as const;
const [INPUT, OUTPUT, CONTEXT] = [Buffer.alloc(4_096), Buffer.alloc(4_096), Buffer.alloc(SKB.bytes)];

export type Run = { readonly verdict: number; readonly mark: number; readonly frame: Buffer };

/** A run has no filter. So two more instructions give the program the class that `runProgram` passes. */
export const loadWithClass = (code: Uint8Array): number => {
  const prologue = assemble([load("u32", "r2", "r1", SKB.scratch), store("u32", "r1", SKB.class, "r2")]);
  return loadPacketProgram(Buffer.concat([prologue, code]), SCHED_CLS);
};

export const runProgram = (fd: number, frame: Uint8Array, { classId = 0, mark = 0, times = 1 } = {}): Run => {
  INPUT.set(frame);
  CONTEXT.fill(0).writeUInt32LE(mark, SKB.mark);
  CONTEXT.writeUInt32LE(classId, SKB.scratch);
  const data = [frame.length, OUTPUT.length, addressOf(INPUT), addressOf(OUTPUT)];
  const request = attributes([fd, 0, ...data, times, 0, SKB.bytes, SKB.bytes, addressOf(CONTEXT), addressOf(CONTEXT)]);
  call("run a BPF program", bpf("testRun", request));
  return {
    verdict: request.readInt32LE(4),
    mark: CONTEXT.readUInt32LE(SKB.mark),
    frame: Buffer.from(OUTPUT.subarray(0, request.readUInt32LE(12))),
  };
};
