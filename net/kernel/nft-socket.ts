// nftables transactions by raw nfnetlink. They take tens of microseconds, however large the ruleset is. libnftables
// would read the whole ruleset first.

import { systemError } from "#base/linux/errno.ts";
import { nftGenerationOf } from "#net/codec/nft-event.ts";
import {
  decodeElements,
  decodeMapType,
  elementsRequest,
  type MapType,
  mapRequest,
  type NftElement,
  type TableFamily,
  transaction,
} from "#net/codec/nft-transaction.ts";
import { type Acknowledgement, message, messagesOf, NLM_F, NLMSG, parseAcknowledgement } from "#net/codec/nlmsg.ts";
import { DUMP_ATTEMPTS, NETLINK_NETFILTER, NetlinkSocket } from "./netlink-socket.ts";

// linux/netfilter/nf_tables.h
const NFT_MSG_GETGEN = (10 << 8) | 16;

const hasRepeatedKey = (elements: readonly NftElement[]): boolean =>
  new Set(elements.map(({ key }) => String.fromCharCode(...key))).size < elements.length;

export class NftSocket {
  readonly #socket: NetlinkSocket;

  private constructor(socket: NetlinkSocket) {
    this.#socket = socket;
  }

  /**
   * Opens a socket in the namespace at `netnsPath` (null: the thread's own). The socket keeps the namespace alive.
   * Closing it waits until the kernel has freed deleted objects, so close several sockets together.
   */
  static open(netnsPath: string | null): NftSocket {
    return new NftSocket(NetlinkSocket.open(netnsPath, NETLINK_NETFILTER));
  }

  /**
   * Runs changes from `encodeChanges` as one transaction, so either all are applied or none. Throws `conflict` when an
   * element to add exists with another value, and `not_found` when one to delete is absent. With `generation`, throws
   * ERESTART when the rulesets of the namespace have another generation by now. `what`: the operation, for error
   * messages.
   */
  run(changes: Uint8Array, what: string, generation?: number): void {
    let failure: Acknowledgement | undefined;
    // The kernel answers only when it refuses the transaction. Otherwise it has applied it when the call returns.
    this.#socket.exchangeRaw(transaction(changes, generation), what, (datagram) => {
      for (const m of messagesOf(datagram)) {
        const ack = m.type === NLMSG.ERROR ? parseAcknowledgement(m) : undefined;
        if (ack !== undefined && ack.errno !== 0) failure ??= ack;
      }
    });
    if (failure !== undefined) throw systemError(failure.errno, what, failure.text);
  }

  /**
   * The generation of the namespace's rulesets, which every transaction of any program increments. If it is unchanged,
   * so are the rulesets. Reading it takes 20 µs, while listing the rulesets takes milliseconds.
   */
  generation(): number {
    // struct nfgenmsg
    const request = message(NFT_MSG_GETGEN, NLM_F.REQUEST | NLM_F.ACK, (w) => w.u32(0));
    const [reply] = this.#socket.request(request, "generation of the rulesets");
    return nftGenerationOf(reply!)!;
  }

  /** The type of a map in a table of the family inet. */
  mapType(table: string, map: string): MapType {
    const [reply] = this.#socket.request(mapRequest({ family: "inet", table }, map), `type of the map ${map}`);
    return decodeMapType(reply!.payload);
  }

  /** The elements of a set or map, in any order. Throws ENOENT if it does not exist. */
  elements(family: TableFamily, table: string, set: string): NftElement[] {
    // The kernel resizes a hash table in the background. A dump that overlaps with that is not marked as interrupted.
    // It continues by position in the new order, so it repeats as many elements as it leaves out.
    for (let attempt = 1; ; attempt++) {
      const replies = this.#socket.dump(elementsRequest({ family, table }, set), `elements of ${set}`);
      const elements = replies.flatMap(({ payload }) => decodeElements(payload));
      // If keys still repeat, the set looks damaged, and is written again.
      if (attempt === DUMP_ATTEMPTS || !hasRepeatedKey(elements)) return elements;
    }
  }

  close(): void {
    this.#socket.close();
  }
}
