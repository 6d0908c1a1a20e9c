import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { unreadBytes } from "#base/linux/descriptors.ts";

const LIMIT_MS = 5_000;

/**
 * Resolves when the other side of a Unix socket has read all that was written, or after 5 s. The kernel has no notification for
 * that. For other sockets it resolves at once.
 */
export const untilRead = async (socket: Socket): Promise<void> => {
  // Node.js has no public way to the descriptor.
  const descriptor = (): number => (socket as { _handle?: { fd?: number } })._handle?.fd ?? -1;
  const isUnread = (): boolean => descriptor() >= 0 && unreadBytes(descriptor()) > 0;
  if (socket.remoteFamily !== undefined) return;
  for (let waited = 0, ms = 1; waited < LIMIT_MS && isUnread(); waited += ms, ms = Math.min(2 * ms, 50))
    await sleep(ms);
};
