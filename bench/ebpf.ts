// Compares the time of the eBPF programs for one packet with that of the programs in assembly of commit 57c607c2. The kernel runs each
// many times with the same frame, and they take turns.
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
import { buildCommit, FORMAT_3 } from "#test-cluster/upgrade/builds.ts";
import { mediansOfParts, printFigures, spread } from "./measure/figures.ts";

const ROUNDS = Number(process.argv[2] ?? 300);
const TIMES = 5_000;
const { root } = buildCommit(FORMAT_3);

const FLOWS = {
  IPv4: { source: "10.9.0.1", address: "10.9.0.2", sourcePort: 40_000, port: 80 },
  IPv6: { source: "fd09::1", address: "fd09::2", sourcePort: 40_000, port: 80 },
};
type Flow = typeof FLOWS.IPv4;
const ETHERNET = { fromMac: PROBE_MAC, toMac: PROBE_MAC, hopLimit: 64 };
const segment = (flow: Flow, flags: number): Uint8Array =>
  ipFrame(flow, PROTOCOLS.tcp, tcpSegment(flow, { flags, sequence: 1 }), ETHERNET);

const compare = (what: string, former: number, present: number, frame: Uint8Array): void => {
  const time = (fd: number): number => {
    const began = performance.now();
    runProgram(fd, frame, { classId: classOf(0, true), times: TIMES });
    return ((performance.now() - began) * 1e6) / TIMES;
  };
  const rounds = Array.from({ length: ROUNDS }, () => [time(former), time(present)] as const);
  const { median } = spread(rounds.map(([ns]) => ns));
  printFigures(what, mediansOfParts(rounds.map(([a, b]) => b / a)), `× ${median.toFixed(0)} ns`);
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
const { policyProgram } = await import(`${root}/net/policy/program/program.ts`);
const policies = [loadWithClass(policyProgram(maps)), loadWithClass(linkProgram(ENFORCE, maps))] as const;
for (const [family, flow] of Object.entries(FLOWS)) {
  compare(`policy, ${family}: a SYN`, ...policies, segment(flow, FLAGS.syn));
  const back = { source: flow.address, address: flow.source, sourcePort: flow.port, port: flow.sourcePort };
  runProgram(policies[0], segment(back, FLAGS.syn | FLAGS.ack), { classId: classOf(0, false) });
  compare(`policy, ${family}: established TCP`, ...policies, segment(flow, FLAGS.ack));
  compare(
    `policy, ${family}: UDP`,
    ...policies,
    ipFrame(flow, PROTOCOLS.udp, udpDatagram(flow, Buffer.alloc(32)), ETHERNET),
  );
}

const all = createShapedMap(flows.MAPS.all, "all");
const { flowProgram } = await import(`${root}/net/flows/program.ts`);
const frame = segment(FLOWS.IPv4, FLAGS.ack);
for (const [direction, program] of Object.entries({ in: flows.COUNT_IN, out: flows.COUNT_OUT })) {
  const former = loadPacketProgram(flowProgram(direction, { all: all.fd, unanswered: all.fd }));
  compare(`flows, ${direction}`, former, loadPacketProgram(linkProgram(program, { all, unanswered: all })), frame);
}

const earlier = await import(`${root}/net/kernel/policer-program.ts`);
earlier.withPolicerProgram({ key: "former", rateBits: 3e10 }, (former: number) =>
  withPolicerProgram({ key: "present", rateBits: 3e10 }, (present) => compare("bandwidth", former, present, frame)),
);
