// Compiles pcap-filter(7) expressions with tcpdump. libpcap looks up names and can optimise for long, so it must not run in
// the agent's process.

import { fieldError } from "#base/errors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { captureProgram, cleanMessage } from "#base/linux/program.ts";
import { findProgram } from "#base/linux/spawn.ts";
import { type CaptureFilter, keepBytes } from "#net/kernel/capture-socket.ts";
import type { Instruction } from "#net/kernel/socket-filter.ts";

const LIMIT_MS = 8_000;
const BPF_MAXINSNS = 4_096;

/** Returns the program, or why there is none. */
const compileFor = async (
  linkType: string,
  expression: string,
  snapLength: number,
): Promise<Instruction[] | string> => {
  if (expression.trim() === "") return keepBytes(snapLength);
  const tcpdump = findProgram("tcpdump");
  if (tcpdump === undefined)
    throw fieldError("unsupported", "filter", "the node lacks tcpdump", `Run \`${installCommand(["tcpdump"])}\` there`);
  const signal = AbortSignal.timeout(LIMIT_MS);
  const argv = [tcpdump, "-ddd", "-y", linkType, "-s", String(snapLength), "--", expression];
  const { code, stdout, stderr } = await captureProgram(argv, { signal });
  if (code !== 0)
    return signal.aborted ? `tcpdump did not compile it within ${LIMIT_MS / 1_000} s` : cleanMessage(stderr);
  const [, ...lines] = stdout.toString().trim().split("\n");
  if (lines.length > BPF_MAXINSNS) return "it is too complex for the kernel";
  return lines.map((line) => line.split(" ").map(Number) as [number, number, number, number]);
};

/** Throws `invalid` for a wrong expression, and `unsupported` without tcpdump. */
export const compileFilter = async (expression: string, snapLength: number): Promise<CaptureFilter> => {
  const [ethernet, rawIp] = await Promise.all([
    compileFor("EN10MB", expression, snapLength),
    compileFor("RAW", expression, snapLength),
  ]);
  if (typeof ethernet === "string")
    throw fieldError(
      "invalid",
      "filter",
      ethernet,
      'Write it like "tcp port 80 and host 10.0.0.5": see pcap-filter(7)',
    );
  // An expression about Ethernet matches nothing on other links.
  return { ethernet, rawIp: typeof rawIp === "string" ? keepBytes(0) : rawIp };
};

const BPF = { RET: 0x06, JA: 0x05 } as const;

/** Where `first` accepts a packet, it jumps to `second` instead. */
const chain = (first: readonly Instruction[], second: readonly Instruction[]): Instruction[] => [
  ...first.map((instruction, at): Instruction => {
    const [code, , , bytes] = instruction;
    return code === BPF.RET && bytes > 0 ? [BPF.JA, 0, 0, first.length - at - 1] : instruction;
  }),
  ...second,
];

/** Makes a filter leave out these TCP ports. Throws like `compileFilter`. */
export const withoutPorts = async (filter: CaptureFilter, ports: readonly number[]): Promise<CaptureFilter> => {
  const others = await compileFilter(ports.map((port) => `not tcp port ${port}`).join(" and "), 1);
  return { ethernet: chain(others.ethernet, filter.ethernet), rawIp: chain(others.rawIp, filter.rawIp) };
};
