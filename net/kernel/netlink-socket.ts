// A netlink socket. It acts on the namespace in which it was opened, whichever namespace the thread is in later. So
// each namespace needs its own socket.
//
// The kernel handles a request inside send(2), and the answer is there when the call returns. Receiving therefore never
// blocks.
import { TswarmError } from "#base/errors.ts";
import { closeFd, ownFd, setUpFd } from "#base/linux/descriptors.ts";
import { errnoName, systemError } from "#base/linux/errno.ts";
import { call, lastErrno, libc } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import {
  type Acknowledgement,
  messagesOf,
  NLMSG,
  parseAcknowledgement,
  ReplyReader,
  setSequence,
} from "#net/codec/nlmsg.ts";
import { withNetns } from "./netns.ts";

export const NETLINK_ROUTE = 0;
export const NETLINK_SOCK_DIAG = 4;
export const NETLINK_XFRM = 6;
export const NETLINK_NETFILTER = 12;
export const SOL_NETLINK = 270;
const NETLINK_ADD_MEMBERSHIP = 1;
const NETLINK_CAP_ACK = 10;
const NETLINK_EXT_ACK = 11;
const NETLINK_GET_STRICT_CHK = 12;
const SO_RCVBUFFORCE = 33;
const SO_SNDBUFFORCE = 32;
const SOCKET_BUFFER_BYTES = 4 << 20;
// Messages per send. An acknowledgement takes about 1 KiB of the receive buffer, so this many can't overrun it.
const BATCH_MESSAGES = 512;
export const DUMP_ATTEMPTS = 8;

export type Reply = { readonly type: number; readonly payload: Uint8Array };

// Receiving is synchronous and not re-entrant, so one buffer per thread is enough. The kernel splits dumps into
// datagrams that fit the buffer, of at most 32 KiB.
const receiveBuffer = new Uint8Array(256 << 10);

/** struct sockaddr_nl. The kernel chooses the port. */
const ADDRESS = new Uint8Array(Uint32Array.of(c.AF_NETLINK, 0, 0).buffer);

export const throwIfRefused = (ack: Acknowledgement | undefined, what: string): void => {
  if (ack !== undefined && ack.errno !== 0) throw systemError(ack.errno, what, ack.text);
};

/** See the top of this file. Call `close` when done. */
export class NetlinkSocket {
  readonly fd: number;
  #sequence = 0;
  #closed = false;

  private constructor(fd: number) {
    this.fd = fd;
  }

  /**
   * Opens a socket in the namespace at `netnsPath` (null: the thread's own). `groups`: the multicast groups to receive
   * (RTNLGRP_*).
   */
  static open(
    netnsPath: string | null,
    protocol: number = NETLINK_ROUTE,
    groups: readonly number[] = [],
  ): NetlinkSocket {
    const fd = withNetns(netnsPath, () => call("open a netlink socket", c.socket(c.AF_NETLINK, c.SOCK_RAW, protocol)));
    setUpFd(fd, () => {
      call("bind a netlink socket", libc.bind(fd, ADDRESS, ADDRESS.length));
      c.setOption(fd, c.SOL_SOCKET, SO_RCVBUFFORCE, SOCKET_BUFFER_BYTES);
      c.setOption(fd, c.SOL_SOCKET, SO_SNDBUFFORCE, SOCKET_BUFFER_BYTES);
      call("NETLINK_EXT_ACK", c.setOption(fd, SOL_NETLINK, NETLINK_EXT_ACK, 1));
      call("NETLINK_CAP_ACK", c.setOption(fd, SOL_NETLINK, NETLINK_CAP_ACK, 1));
      if (protocol === NETLINK_ROUTE) c.setOption(fd, SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1);
      for (const group of groups) {
        call(`join netlink group ${group}`, c.setOption(fd, SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, group));
      }
    });
    return new NetlinkSocket(ownFd(fd));
  }

  /**
   * Sends one message and returns the answers before its acknowledgement. `what`: the operation, for error messages.
   */
  request(bytes: Uint8Array, what: string): Reply[] {
    return this.#exchange(bytes, what).messages;
  }

  /** Returns a whole dump. Repeats the request when the table changed during the dump. */
  dump(bytes: Uint8Array, what: string): Reply[] {
    for (let attempt = 0; attempt < DUMP_ATTEMPTS; attempt++) {
      const reader = this.#exchange(bytes, what);
      if (!reader.interrupted) return reader.messages;
    }
    throw new TswarmError("unavailable", `${what}: the table changed during ${DUMP_ATTEMPTS} dumps`);
  }

  /** Yields a dump as the kernel produces it, one datagram at a time. It is not repeated when the table changes. */
  *dumpInParts(bytes: Uint8Array, what: string): Generator<Reply[]> {
    const reader = this.#begin(bytes, what);
    while (!reader.push(this.#receive(what))) yield reader.messages.splice(0);
    throwIfRefused(reader.acknowledgement, what);
    yield reader.messages;
  }

  /** Sends many messages in few system calls, not atomically. Result i is the error of message i, or null. */
  batch(messages: readonly Uint8Array[], what: (index: number) => string): (TswarmError | null)[] {
    const results: (TswarmError | null)[] = [];
    for (let from = 0; from < messages.length; from += BATCH_MESSAGES) {
      const chunk = messages.slice(from, from + BATCH_MESSAGES);
      const first = this.#sequence + 1;
      for (const m of chunk) setSequence(m, ++this.#sequence);
      this.#send(Buffer.concat(chunk), what(from));
      const errors = new Map<number, TswarmError | null>();
      while (errors.size < chunk.length) {
        for (const m of messagesOf(this.#receive(what(from)))) {
          if (m.type !== NLMSG.ERROR || m.sequence < first) continue;
          const ack = parseAcknowledgement(m);
          const index = m.sequence - first;
          errors.set(m.sequence, ack.errno === 0 ? null : systemError(ack.errno, what(from + index), ack.text));
        }
      }
      for (let i = 0; i < chunk.length; i++) results.push(errors.get(first + i) ?? null);
    }
    return results;
  }

  /**
   * Sends a prepared datagram, such as an nfnetlink transaction, and calls `each` for every datagram received in
   * answer.
   */
  exchangeRaw(bytes: Uint8Array, what: string, each: (datagram: Uint8Array) => void): void {
    // A datagram must fit into the send buffer.
    if (bytes.length > SOCKET_BUFFER_BYTES) c.setOption(this.fd, c.SOL_SOCKET, SO_SNDBUFFORCE, bytes.length);
    this.#send(bytes, what);
    for (let d = this.tryReceive(what); d !== undefined; d = this.tryReceive(what)) each(d);
  }

  /**
   * Returns the next datagram, or undefined when none is waiting. The next call overwrites it. Throws `ENOBUFS` when
   * some were lost.
   */
  tryReceive(what: string): Uint8Array | undefined {
    const n = Number(libc.recv(this.fd, receiveBuffer, receiveBuffer.length, c.MSG_DONTWAIT | c.MSG_TRUNC));
    if (n < 0) {
      const errno = lastErrno();
      if (errnoName(errno) === "EAGAIN") return undefined;
      throw systemError(errno, what);
    }
    if (n > receiveBuffer.length) throw new TswarmError("internal", `${what}: netlink answer of ${n} bytes was cut`);
    return receiveBuffer.subarray(0, n);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    closeFd(this.fd);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #exchange(bytes: Uint8Array, what: string): ReplyReader {
    const reader = this.#begin(bytes, what);
    while (!reader.push(this.#receive(what)));
    throwIfRefused(reader.acknowledgement, what);
    return reader;
  }

  #begin(bytes: Uint8Array, what: string): ReplyReader {
    setSequence(bytes, ++this.#sequence);
    this.#send(bytes, what);
    return new ReplyReader(this.#sequence);
  }

  #send(bytes: Uint8Array, what: string): void {
    if (this.#closed) throw new TswarmError("internal", `${what}: the netlink socket is closed`);
    call(what, Number(libc.send(this.fd, bytes, bytes.length, 0)));
  }

  #receive(what: string): Uint8Array {
    const datagram = this.tryReceive(what);
    if (datagram === undefined) throw new TswarmError("internal", `${what}: the kernel gave no answer`);
    return datagram;
  }
}
