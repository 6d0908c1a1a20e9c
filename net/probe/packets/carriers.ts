// The packets with which a path is measured. No program of a TCP server gets to see their content.
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { fieldError } from "#base/errors.ts";
import { closeFd, ownFd } from "#base/linux/descriptors.ts";
import { libc } from "#base/linux/glibc.ts";
import { FLAGS, ipHeaderBytes, type Segment, TCP_HEADER_BYTES, UDP_HEADER_BYTES } from "#net/codec/packet.ts";
import { openEchoSocket } from "#net/kernel/echo-socket.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { boundSocket, sockaddr, udpSocketIn } from "#net/kernel/sockets.ts";
import { familyOf } from "#net/model/cidr.ts";
import { FIRST_PROBE_PORT } from "#net/model/probe-ports.ts";
import { watchExpiry } from "#net/probe/packets/expiries.ts";
import { openSegmentSocket, type Steering } from "#net/probe/packets/segment-socket.ts";
import { SMALL_BYTES } from "#net/probe/ping.ts";
import { questionFor } from "#net/probe/question.ts";

export type Destination = Steering & {
  readonly netnsPath: string | null;
  readonly address: string;
  readonly port: number;
  /** The source port or ping identifier of the first packet. */
  readonly firstFlow?: number | undefined;
  /** The address from which pings are sent. Absent: the kernel chooses it. */
  readonly pingSource?: string;
  /** Pings may have this size, whatever ICMP errors have reported. */
  readonly assumedMtu?: number | undefined;
  readonly onExpiry?: (router: string) => void;
};

/** `mtu`: the largest packet that the target asks for. */
type Answer = { readonly isRefused?: boolean; readonly mtu?: number };

/** A packet under way. `mtu`: what its route permits. `close` ends the wait for its answer. */
export type Sent = { readonly mtu: number; close(): void };

export type Carrier = {
  /** Sends an IP packet of this size, or a small one for 0. A packet that the kernel refuses gets no answer. */
  send(bytes: number, onAnswer: (answer: Answer) => void): Sent;
  close?(): void;
};

/** More than the headers of a handshake, as in a short request. */
const DATA_BYTES = 300;

/** Above the ports that Linux gives to clients, and below those of traces. */
const UNTRACED = { first: FIRST_PROBE_PORT, count: 1_000 } as const;
let used = randomInt(UNTRACED.count);

export const untracedFlow = (): number => UNTRACED.first + (used++ % UNTRACED.count);

const flowsFrom = (first: number | undefined): (() => number) => {
  let sent = 0;
  return first === undefined ? untracedFlow : () => first + sent++;
};

const sourceFor = ({ netnsPath, address, link }: Destination): string => {
  using rtnl = Rtnl.open(netnsPath);
  if (!link) return rtnl.routeGet(address).source ?? address;
  const index = rtnl.linkDump().find(({ name }) => name === link)?.index;
  const own = rtnl.addrDump().find((each) => each.linkIndex === index && familyOf(each.cidr) === familyOf(address));
  if (own === undefined)
    throw fieldError(
      "not_found",
      "series.link",
      `no link "${link}" has an address of the target's family`,
      "See `ip address`",
    );
  return own.cidr.split("/")[0]!;
};

const icmp = ({ netnsPath, address, firstFlow, pingSource, assumedMtu }: Destination): Carrier => {
  const nextFlow = flowsFrom(firstFlow);
  return {
    send(bytes, onAnswer) {
      // Another probe may have the same identifier.
      const sequence = randomInt(65_536);
      const onReply = (answered: number): void => {
        if (answered === sequence) onAnswer({});
      };
      const socket = openEchoSocket(netnsPath, address, nextFlow(), onReply, () => {}, pingSource, assumedMtu);
      socket.send(sequence, bytes || SMALL_BYTES);
      return { mtu: socket.mtu(), close: socket.close };
    },
  };
};

const udp = ({ netnsPath, address, port, firstFlow }: Destination): Carrier => {
  const nextFlow = flowsFrom(firstFlow);
  const isIpv4 = familyOf(address) === 4;
  return {
    send(bytes, onAnswer) {
      const fd = udpSocketIn(netnsPath, isIpv4 ? "0.0.0.0" : "::", nextFlow());
      const closing = new AbortController();
      const socket = createSocket({ type: isIpv4 ? "udp4" : "udp6", signal: closing.signal }).bind({ fd });
      socket.on("message", () => onAnswer({})).on("error", () => closing.abort());
      const question = questionFor(port);
      const padding = Math.max(bytes - ipHeaderBytes(address) - UDP_HEADER_BYTES - question.length, 0);
      socket.send([question, Buffer.alloc(padding, " ")], port, address);
      return { mtu: 0, close: () => closing.abort() };
    },
  };
};

/** The own kernel resets each connection that the server offers, so none reaches the server's queue. */
const syn = (to: Destination): Carrier => {
  const nextFlow = flowsFrom(to.firstFlow);
  const source = sourceFor(to);
  const headers = ipHeaderBytes(to.address) + TCP_HEADER_BYTES;
  let stopWatching: (() => void) | undefined;
  return {
    close: () => stopWatching?.(),
    send(bytes, onAnswer) {
      const flow = { ...to, source, sourcePort: nextFlow() };
      if (to.ttl && to.onExpiry && familyOf(source) === 4)
        stopWatching ??= watchExpiry(to.netnsPath, flow, to.onExpiry);
      const socket = openSegmentSocket(to.netnsPath, flow, ({ flags, mss }) =>
        onAnswer({ isRefused: (flags & FLAGS.rst) !== 0, ...(mss !== undefined && { mtu: mss + headers }) }),
      );
      socket.send({ flags: FLAGS.syn, sequence: randomInt(2 ** 32), mss: socket.mtu - headers }, bytes);
      return socket;
    },
  };
};

/**
 * Opens one connection, and sends data with sequence numbers from before its beginning. The server's kernel takes them
 * for a retransmission, which it acknowledges and discards (RFC 9293, 3.10.7.4).
 */
const data = (to: Destination): Carrier => {
  const flow = { ...to, source: sourceFor(to), sourcePort: to.firstFlow ?? untracedFlow() };
  const waiting: ((answer: Answer) => void)[] = [];
  const offered = Promise.withResolvers<Segment>();
  let isOpen = true;
  const socket = openSegmentSocket(to.netnsPath, flow, (segment) => {
    if (segment.flags & FLAGS.syn) return offered.resolve(segment);
    // Firewalls are right to drop what follows a reset.
    if (segment.flags & FLAGS.rst) isOpen = false;
    waiting.shift()?.({ isRefused: !isOpen });
  });
  let fd: number;
  try {
    fd = ownFd(
      boundSocket(to.netnsPath, flow.source, flow.sourcePort, {
        protocol: "tcp",
        reuse: true,
        bothFamilies: false,
        what: `probe ${to.address}`,
      }),
    );
  } catch (error) {
    socket.close();
    throw error;
  }
  const target = sockaddr(to.address, to.port);
  // The call does not wait. If it fails, no packet is answered.
  libc.connect(fd, target, target.length);
  return {
    send(bytes, onAnswer) {
      const size = bytes || DATA_BYTES;
      const length = size - ipHeaderBytes(to.address) - TCP_HEADER_BYTES;
      void offered.promise.then(({ sequence, acknowledged = 0 }) => {
        if (!isOpen) return onAnswer({ isRefused: true });
        waiting.push(onAnswer);
        socket.send(
          { flags: FLAGS.psh | FLAGS.ack, sequence: acknowledged - length, acknowledged: sequence + 1 },
          size,
        );
      });
      return { mtu: socket.mtu, close() {} };
    },
    close() {
      isOpen = false;
      socket.close();
      closeFd(fd);
    },
  };
};

export const CARRIERS = { icmp, udp, syn, data } as const;
