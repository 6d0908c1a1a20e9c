// Lets the programs of a build use SSH agents of the client, which keeps the keys. buildah connects to a socket for each agent, and
// all bytes travel through the call of the build.
import { createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { SshData } from "#proto/gen/node.ts";

export type SshForwarding = {
  /** The options of buildah. */
  readonly flags: readonly string[];
  /** Passes on what an agent of the client has answered. */
  receive(data: SshData): void;
  close(): void;
};

/** An agent only answers requests, with at most 256 KiB. A client that sends more than buildah reads must not fill the memory. */
const MAX_UNREAD_BYTES = 1 << 20;

/**
 * Listens in `folder`.
 * @param agents the ids of the agents
 * @param send sends a message to the client
 */
export const forwardSsh = async (
  agents: readonly string[],
  folder: string,
  send: (data: SshData) => void,
): Promise<SshForwarding> => {
  const connections = new Map<number, Socket>();
  let count = 0;
  const accept = (agent: string, socket: Socket): void => {
    const connection = ++count;
    connections.set(connection, socket);
    const sendPart = (part: Partial<SshData>): void => send(SshData.fromPartial({ connection, agent, ...part }));
    socket
      .on("data", (data: Buffer) => sendPart({ data }))
      .on("end", () => sendPart({ end: true }))
      .on("error", () => sendPart({ end: true }))
      .on("close", () => connections.delete(connection));
  };
  const listen = (agent: string, path: string): Promise<Server> =>
    new Promise((resolve, reject) => {
      const server = createServer({ allowHalfOpen: true }, (socket) => accept(agent, socket));
      server.once("error", reject).listen(path, () => resolve(server));
    });
  const paths = agents.map((_, i) => join(folder, `ssh-${i}`));
  const servers = await Promise.all(agents.map((agent, i) => listen(agent, paths[i]!)));
  return {
    flags: agents.flatMap((agent, i) => ["--ssh", `${agent}=${paths[i]}`]),
    receive({ connection, data, end }) {
      const socket = connections.get(connection);
      if (data.length > 0) socket?.write(data);
      if (end) socket?.end();
      if (socket !== undefined && socket.writableLength > MAX_UNREAD_BYTES)
        socket.destroy(new Error("too many answers"));
    },
    close() {
      for (const server of servers) server.close();
      for (const socket of connections.values()) socket.destroy();
    },
  };
};
