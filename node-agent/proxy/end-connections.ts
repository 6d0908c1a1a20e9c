import { setImmediate as nextTurn } from "node:timers/promises";
import type { DiagSocket } from "#net/probe/socket-diag.ts";

/** Resets established TCP connections in the proxy's namespace. */
export const endConnections = async (namespace: string, isEnded: (socket: DiagSocket) => boolean): Promise<void> => {
  const { listSockets, STATE } = await import("#net/probe/socket-diag.ts");
  const { destroyTcpSocket } = await import("#net/policy/sockets.ts");
  for (const socket of await listSockets(namespace, "tcp", [STATE.ESTABLISHED], 0, isEnded)) {
    destroyTcpSocket(namespace, socket);
    // There may be thousands.
    await nextTurn();
  }
};
