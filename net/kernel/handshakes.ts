// Counts the attempts to open a TCP connection to a namespace, and those that it accepts. That includes clients outside of the
// cluster, whose refusals no socket of ours sees. Two packet sockets are never read: the kernel counts what passes their filters.
import { highFd } from "#base/linux/descriptors.ts";
import { call, libc } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import { closePacketSocket, takePacketCounts } from "./capture-socket.ts";
import { withNetns } from "./netns.ts";
import { AF_PACKET, linkAddress } from "./packet-socket.ts";
import { attachFilter, type Instruction } from "./socket-filter.ts";

/** linux/filter.h. "At X" adds the register X to the offset. */
const OP = {
  word: 0x20,
  half: 0x28,
  byte: 0x30,
  halfAtX: 0x48,
  byteAtX: 0x50,
  setX: 0x01,
  ipv4LengthToX: 0xb1,
  and: 0x54,
  ifEqual: 0x15,
  ifAnyBit: 0x45,
  skip: 0x05,
  keep: 0x06,
} as const;
const ANCILLARY = { protocol: 0xffff_f000, packetType: 0xffff_f004, linkIndex: 0xffff_f008 } as const;
const PACKET_TYPE = { host: 0, outgoing: 4 } as const;
const [SYN, ACK] = [0x02, 0x10];
const [IPV4, IPV6, TCP, LOOPBACK] = [0x0800, 0x86dd, 6, 1];
const SO_RCVBUF = 8;
/** In the place of a jump's distance. */
const IGNORE = -1;

/** Offsets count from the IP header. Health checks come over the loopback link, and don't count. */
const filterFor = (packetType: number, flags: number, ignoredPort: number): Instruction[] => {
  const is = (load: number, at: number, value: number): Instruction[] => [
    [load, 0, 0, at],
    [OP.ifEqual, 0, IGNORE, value],
  ];
  const isNot = (load: number, at: number, value: number): Instruction[] => [
    [load, 0, 0, at],
    [OP.ifEqual, IGNORE, 0, value],
  ];
  const ipv6: Instruction[] = [[OP.ifEqual, 0, IGNORE, IPV6], ...is(OP.byte, 6, TCP), [OP.setX, 0, 0, 40]];
  const isFirstFragment: Instruction[] = [
    [OP.half, 0, 0, 6],
    [OP.ifAnyBit, IGNORE, 0, 0x1fff],
  ];
  const ipv4: Instruction[] = [
    ...is(OP.byte, 9, TCP),
    ...isFirstFragment,
    [OP.ipv4LengthToX, 0, 0, 0],
    [OP.skip, 0, 0, ipv6.length],
  ];
  const program: Instruction[] = [
    ...is(OP.word, ANCILLARY.packetType, packetType),
    ...isNot(OP.word, ANCILLARY.linkIndex, LOOPBACK),
    [OP.word, 0, 0, ANCILLARY.protocol],
    [OP.ifEqual, 0, ipv4.length, IPV4],
    ...ipv4,
    ...ipv6,
    ...isNot(OP.halfAtX, 2, ignoredPort),
    [OP.byteAtX, 0, 0, 13],
    [OP.and, 0, 0, SYN | ACK],
    [OP.ifEqual, 0, IGNORE, flags],
    [OP.keep, 0, 0, 1],
    [OP.keep, 0, 0, 0],
  ];
  const resolve = (jump: number, from: number): number => (jump === IGNORE ? program.length - from - 2 : jump);
  return program.map(([op, yes, no, value], i) => [op, resolve(yes, i), resolve(no, i), value]);
};

export type Handshakes = Disposable & {
  /** The attempts since the last call. Those that were refused or not answered have failed. */
  take(): { readonly total: number; readonly failed: number };
};

/** The result keeps the namespace alive until it is disposed. @param ignoredPort attempts for this port don't count */
export const countHandshakes = (netnsPath: string, ignoredPort: number): Handshakes => {
  const what = "count connections";
  using opened = new DisposableStack();
  const open = (packetType: number, flags: number): number => {
    const fd = highFd(withNetns(netnsPath, () => call(what, c.socket(AF_PACKET, c.SOCK_DGRAM))));
    opened.adopt(fd, closePacketSocket);
    call(what, c.setOption(fd, c.SOL_SOCKET, SO_RCVBUF, 0));
    attachFilter(fd, filterFor(packetType, flags, ignoredPort), what);
    const allLinks = linkAddress(0);
    call(what, libc.bind(fd, allLinks, allLinks.length));
    return fd;
  };
  // In this order, and read in the other, no attempt is counted without its answer.
  const [answers, attempts] = [open(PACKET_TYPE.outgoing, SYN | ACK), open(PACKET_TYPE.host, SYN)];
  const sockets = opened.move();
  let earlyAnswers = 0;
  return {
    take() {
      const total = takePacketCounts(attempts).passed;
      const answered = takePacketCounts(answers).passed;
      const failed = Math.max(0, total - answered - earlyAnswers);
      earlyAnswers = Math.min(answered, Math.max(0, answered + earlyAnswers - total));
      return { total, failed };
    },
    [Symbol.dispose]: () => sockets.dispose(),
  };
};
