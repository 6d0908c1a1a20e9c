// The simulated network between members. It drops, delays, duplicates and reorders messages. Links can be cut in one
// direction.
import type { Random } from "#base/random.ts";
import { decodeMessage, encodeMessage } from "#control-plane/store/log/raft/message-codec.ts";
import type { RaftTransport, SnapshotPieces } from "#control-plane/store/log/raft/transport.ts";
import type { Message, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";
import { between, chance } from "#test-cluster/simulators/kit/draw.ts";
import type { Trace } from "#test-cluster/simulators/kit/trace.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import type { MemberInstance, SimMember } from "#test-cluster/simulators/raft/member.ts";

export type NetworkOptions = {
  readonly time: VirtualTime;
  readonly trace: Trace;
  readonly random: Random;
  readonly mix: FaultMix;
  readonly members: ReadonlyMap<number, SimMember>;
  /** Called with each message that a running member sends. */
  readonly onSend: (instance: MemberInstance, m: Message) => void;
};

export class Network {
  healed = false;
  #options: NetworkOptions;
  /** The number of active faults that cut each link. */
  #cut = new Map<number, number>();

  constructor(options: NetworkOptions) {
    this.#options = options;
  }

  cut(from: number, to: number): () => void {
    const key = link(from, to);
    this.#cut.set(key, (this.#cut.get(key) ?? 0) + 1);
    return () => this.#cut.set(key, (this.#cut.get(key) ?? 1) - 1);
  }

  heal(): void {
    this.healed = true;
  }

  /** Breaks the member's connections, as if its process had died. Most of the other members notice. */
  hangUp(id: number): void {
    const { time, random, members, mix } = this.#options;
    for (const { instance, raftId } of members.values()) {
      if (raftId === id || instance === null || instance.dead || !this.#passes(id, raftId) || chance(random, 0.2))
        continue;
      time.after(mix.delayMs * between(random, 0.3, 1.5), time.world, () =>
        time.as(instance, () => instance.host?.peerLost(id)),
      );
    }
  }

  #passes(from: number, to: number): boolean {
    return this.healed || this.#cut.size === 0 || (this.#cut.get(link(from, to)) ?? 0) === 0;
  }

  /** How long a message travels, in ms, or null if it is lost. */
  #travelMs(from: number, to: number): number | null {
    const { random, mix } = this.#options;
    if (this.healed) return between(random, 0.2, 1);
    if (!this.#passes(from, to) || chance(random, mix.dropRate)) return null;
    const late = chance(random, mix.lateRate) ? random.float() * mix.lateMs : 0;
    return mix.delayMs * between(random, 0.3, 1.5) + late;
  }

  /**
   * Call this when a process has died. The other members see their connections break, unless that message is lost too.
   */
  connectionsLost(id: number): void {
    const { time, members } = this.#options;
    for (const { raftId, instance } of members.values()) {
      const ms = raftId === id || instance === null || instance.dead ? null : this.#travelMs(id, raftId);
      if (ms !== null) time.after(ms, instance!, () => instance!.host?.peerLost(id));
    }
  }

  transport(instance: MemberInstance): RaftTransport {
    return {
      send: (to, messages) => {
        if (instance.dead) return;
        instance.member.step(instance);
        for (const m of messages) this.#options.onSend(instance, m);
        const bytes = messages.map(encodeMessage);
        const batches = this.#options.mix.split ? bytes.map((m) => [m]) : [bytes];
        for (const batch of batches) {
          this.#send(instance, to, batch);
          if (!this.healed && chance(this.#options.random, this.#options.mix.duplicateRate))
            this.#send(instance, to, batch);
        }
      },
      sendSnapshot: (to, term, meta, pieces) => this.#sendSnapshot(instance, to, term, meta, pieces),
      setPeers: () => {},
      peerConnected: () => {},
      close: () => {},
    };
  }

  #send(sender: MemberInstance, to: number, bytes: readonly Uint8Array[]): void {
    const { time, trace } = this.#options;
    const from = sender.member.raftId;
    const ms = this.#travelMs(from, to);
    if (ms === null) return;
    time.after(ms, time.world, () => {
      const receiver = this.#options.members.get(to)?.instance;
      if (!this.#passes(from, to)) return;
      if (!receiver?.host || receiver.dead) {
        // The connection is refused. The sender notices unless it has crashed since.
        time.after(ms, sender, () => sender.host!.unreachable(to));
        return;
      }
      const { host } = receiver;
      // While the receiver is paused, messages wait in its socket.
      time.as(receiver, () => {
        if (host.isRemoved(from)) {
          time.after(1, sender, () => sender.host!.removedByOthers());
          return;
        }
        const received = bytes.map(decodeMessage);
        for (const m of received) trace.message(time.now, m);
        host.receive(received);
      });
    });
  }

  async #sendSnapshot(
    sender: MemberInstance,
    to: number,
    term: number,
    meta: SnapshotMeta,
    pieces: SnapshotPieces,
  ): Promise<void> {
    const { time, trace } = this.#options;
    const from = sender.member.raftId;
    const sent: Uint8Array[] = [];
    for await (const piece of pieces(0)) sent.push(piece);
    const ms = this.#travelMs(from, to);
    const receiver = this.#options.members.get(to)?.instance;
    if (ms === null || !receiver?.host || receiver.dead) {
      await time.wait(50, sender);
      throw new Error("no connection");
    }
    const { host } = receiver;
    const arriving = async function* (this: Network, offset: number): AsyncGenerator<Uint8Array> {
      let skip = offset;
      for (const piece of sent) {
        const rest = piece.subarray(Math.min(skip, piece.length));
        skip -= piece.length - rest.length;
        if (rest.length === 0) continue;
        const way = this.#travelMs(from, to);
        await time.wait(way ?? 50, receiver);
        if (way === null || sender.dead) throw new Error("connection lost");
        yield rest;
      }
    }.bind(this);
    trace.note(time.now, `${from}>${to} snapshot file i${meta.index} t${meta.term}`);
    const answer = Promise.withResolvers<void>();
    const answerLater = (settle: () => void) => time.after(this.#travelMs(to, from) ?? 100, sender, settle);
    time.after(ms, receiver, () => {
      const receipt = host.beginSnapshot({ from, index: meta.index, term: meta.term });
      receipt.receive(term, arriving(receipt.offset)).then(
        () => answerLater(answer.resolve),
        (error) => answerLater(() => answer.reject(error)),
      );
    });
    // If the receiver crashes, no answer comes.
    time.after(5000, sender, () => answer.reject(new Error("connection lost")));
    await answer.promise;
  }
}

const link = (from: number, to: number): number => from * 0x10000 + to;
