// Measures the time of the eBPF programs for one packet. The kernel runs each many times with the same frame.
// Usage, as root: node bench/ebpf.ts [rounds = 300]
import * as flows from "#net/bpf/gen/flows.ts";
import { FLAGS, ipFrame, PROBE_MAC, PROTOCOLS, tcpSegment, udpDatagram } from "#net/codec/packet.ts";
import { loadPacketProgram } from "#net/kernel/bpf.ts";
import { writeEntry } from "#net/kernel/bpf-entries.ts";
import { createShapedMap, linkProgram } from "#net/kernel/bpf-object.ts";
import { withPolicerProgram } from "#net/kernel/policer-program.ts";
import { loadWithClass, runProgram } from "#net/kernel/testing/run-program.ts";
import { bytesOf, linkValue, ruleEntries, u32 } from "#net/policy/encode.ts";
import { classOf, ENFORCE } from "#net/policy/layout.ts";
import { loadPolicy } from "#net/policy/maps.ts";
import { mediansOfParts, printFigures } from "./measure/figures.ts";

const ROUNDS = Number(process.argv[2] ?? 300);
const TIMES = 5_000;

const FLOWS = {
  IPv4: { source: "10.9.0.1", address: "10.9.0.2", sourcePort: 40_000, port: 80 },
  IPv6: { source: "fd09::1", address: "fd09::2", sourcePort: 40_000, port: 80 },
};
type Flow = typeof FLOWS.IPv4;
const ETHERNET = { fromMac: PROBE_MAC, toMac: PROBE_MAC, hopLimit: 64 };
const segment = (flow: Flow, flags: number): Uint8Array =>
  ipFrame(flow, PROTOCOLS.tcp, tcpSegment(flow, { flags, sequence: 1 }), ETHERNET);

const measure = (what: string, program: number, frame: Uint8Array): void => {
  const time = (): number => {
    const began = performance.now();
    runProgram(program, frame, { classId: classOf(0, true), times: TIMES });
    return ((performance.now() - began) * 1e6) / TIMES;
  };
  printFigures(what, mediansOfParts(Array.from({ length: ROUNDS }, time)), "ns", 0);
};

const { maps } = loadPolicy("bench");
const names = { name: "", network: "", identity: "", container: "", containerNetns: "" };
writeEntry(
  maps.links,
  u32(0),
  linkValue({ ...names, netns: null, side: "outer", addresses: ["10.9.0.1/24", "fd09::1/64"] }, 1),
);
for (const [key, value] of ruleEntries("", [{ direction: "out", action: "allow" }]))
  writeEntry(maps.rules, bytesOf(key), bytesOf(value));
const policy = loadWithClass(linkProgram(ENFORCE, maps));
for (const [family, flow] of Object.entries(FLOWS)) {
  measure(`policy, ${family}: a SYN`, policy, segment(flow, FLAGS.syn));
  const back = { source: flow.address, address: flow.source, sourcePort: flow.port, port: flow.sourcePort };
  runProgram(policy, segment(back, FLAGS.syn | FLAGS.ack), { classId: classOf(0, false) });
  measure(`policy, ${family}: established TCP`, policy, segment(flow, FLAGS.ack));
  measure(
    `policy, ${family}: UDP`,
    policy,
    ipFrame(flow, PROTOCOLS.udp, udpDatagram(flow, Buffer.alloc(32)), ETHERNET),
  );
}

const all = createShapedMap(flows.MAPS.all, "all");
const frame = segment(FLOWS.IPv4, FLAGS.ack);
for (const [direction, program] of Object.entries({ in: flows.COUNT_IN, out: flows.COUNT_OUT }))
  measure(`flows, ${direction}`, loadPacketProgram(linkProgram(program, { all, unanswered: all })), frame);

withPolicerProgram({ key: "bench", rateBits: 3e10 }, (program) => measure("bandwidth", program, frame));
