// Lets the programs of a build use SSH agents of the client, which keeps the keys. All bytes travel through the call of the build.
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { SshData } from "#proto/gen/node.ts";

export type SshForwarding = {
  /** Disposing of the result closes the socket and its connections. */
  listen(agent: string, path: string): Promise<Disposable>;
  /** Passes on what an agent of the client has answered. */
  receive(data: SshData): void;
};

/** An agent only answers requests, with at most 256 KiB. A client that sends more than a step reads must not fill the memory. */
const MAX_UNREAD_BYTES = 1 << 20;
/** Each one takes a descriptor of the node's agent. */
const MAX_CONNECTIONS = 100;

/** @param send sends a message to the client */
export const forwardSsh = (send: (data: SshData) => void): SshForwarding => {
  const connections = new Map<number, { readonly socket: Socket; readonly path: string }>();
  let count = 0;
  const accept = (agent: string, path: string, socket: Socket): void => {
    const connection = ++count;
    connections.set(connection, { socket, path });
    const sendPart = (part: Partial<SshData>): void => send(SshData.fromPartial({ connection, agent, ...part }));
    socket
      .on("data", (data: Buffer) => sendPart({ data }))
      .on("end", () => sendPart({ end: true }))
      .on("error", () => sendPart({ end: true }))
      .on("close", () => connections.delete(connection));
  };
  return {
    async listen(agent, path) {
      const server = createServer({ allowHalfOpen: true }, (socket) => accept(agent, path, socket));
      server.maxConnections = MAX_CONNECTIONS;
      await once(server.listen(path), "listening");
      return {
        [Symbol.dispose]() {
          server.close();
          for (const connection of connections.values()) if (connection.path === path) connection.socket.destroy();
        },
      };
    },
    receive({ connection, data, end }) {
      const { socket } = connections.get(connection) ?? {};
      if (data.length > 0) socket?.write(data);
      if (end) socket?.end();
      if (socket !== undefined && socket.writableLength > MAX_UNREAD_BYTES)
        socket.destroy(new Error("too many answers"));
    },
  };
};
