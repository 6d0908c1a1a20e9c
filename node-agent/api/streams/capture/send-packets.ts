// Sends the packets of one socket to the manager, as fast as the client reads them.
import { setTimeout as sleep } from "node:timers/promises";
import { createLatch } from "#base/latch.ts";
import { watchFd } from "#base/linux/poll.ts";
import type { Queue } from "#base/queue.ts";
import type { CaptureSocket } from "#net/kernel/capture-socket.ts";
import { MAX_WAITING_BYTES } from "#node-agent/api/streams/stream-context.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import type { CapturedPacket, CapturedPackets } from "#proto/gen/tools.ts";

const BATCH = { packets: 512, bytes: 128 << 10 } as const;
/** Packets that arrive within this time share a message. */
const GATHER_MS = 5;
/** A socket keeps its namespace alive, so it can't wait for a slow client at its end. Packets beyond this count as dropped. */
const MAX_FINAL_BYTES = 8 << 20;

/** Sends until `ended` is aborted, then sends the packets that still wait, and closes the socket. */
export const sendPackets = async (
  socket: CaptureSocket,
  source: Pick<CapturedPackets, "taskId" | "interfaceName">,
  out: Queue<AgentFrame>,
  ended: AbortSignal,
): Promise<void> => {
  const send = (packets: CapturedPacket[], dropped: number): void => {
    if (packets.length + dropped === 0) return;
    const value = { ...source, task: "", node: "", isRawIp: socket.isRawIp, packets, dropped };
    out.push({ frame: { $case: "capture", value: { output: { $case: "packets", value } } } });
  };
  /** Returns whether more packets may be waiting. */
  const sendBatch = (): boolean => {
    const packets: CapturedPacket[] = [];
    let isFull = false;
    for (let bytes = 0; !isFull;) {
      const packet = socket.receive();
      if (packet === undefined) break;
      packets.push(packet);
      bytes += packet.data.length;
      isFull = packets.length >= BATCH.packets || bytes >= BATCH.bytes;
    }
    send(packets, socket.dropped());
    return isFull;
  };

  const over = createLatch();
  ended.addEventListener("abort", over.open);
  try {
    while (!over.isOpen()) {
      const readable = Promise.withResolvers<boolean>();
      const unwatch = watchFd(socket.fd, "readable", readable.resolve);
      await over.untilOpen(readable.promise);
      unwatch();
      await over.untilOpen(out.waitForRoom(MAX_WAITING_BYTES));
      if (out.size < MAX_WAITING_BYTES && !sendBatch()) await sleep(GATHER_MS);
    }
    socket.seal();
    for (let hasMore = true; hasMore && out.size < MAX_FINAL_BYTES;) hasMore = sendBatch();
    let dropped = socket.dropped();
    while (socket.receive() !== undefined) dropped++;
    send([], dropped);
  } finally {
    socket.close();
  }
};
