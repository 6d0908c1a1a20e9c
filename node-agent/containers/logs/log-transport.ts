// Connections to log receivers: UDP, TCP, and Unix datagrams, which journald and the local syslog use.
import { createSocket } from "node:dgram";
import { isIPv6 } from "node:net";
import { closeFd } from "#base/linux/descriptors.ts";
import { lookUpHost } from "#base/linux/look-up-host.ts";
import { sendDatagram, unixDatagramSocket } from "#base/linux/unix-sockets.ts";
import { openTcpConnection } from "#node-agent/containers/logs/tcp-connection.ts";
import type { LogAddress } from "#specs/container/logging.ts";

type Connection = { write(message: Uint8Array): Promise<void>; end(): void };

const openUdp = async (host: string, port: number): Promise<Connection> => {
  const address = await lookUpHost(host);
  const socket = createSocket(isIPv6(address) ? "udp6" : "udp4");
  socket.on("error", () => {});
  return {
    write: (message) =>
      new Promise((resolve, reject) =>
        socket.send(message, port, address, (error) => (error ? reject(error) : resolve())),
      ),
    end: () => socket.close(),
  };
};

const openUnix = async (path: string): Promise<Connection> => {
  const socket = unixDatagramSocket();
  return { write: async (message) => sendDatagram(socket, path, message), end: () => closeFd(socket) };
};

export const createLogTransport = (address: LogAddress) => {
  const open = async (): Promise<Connection> => {
    if (address.protocol === "unix") return openUnix(address.path);
    if (address.protocol === "udp") return openUdp(address.host, address.port);
    return openTcpConnection(await lookUpHost(address.host), address.port);
  };
  let connection: Connection | undefined;
  let isClosed = false;
  const disconnect = (): void => {
    connection?.end();
    connection = undefined;
  };
  return {
    /**
     * Resolves when the kernel has accepted the message, with TCP when the receiver's kernel has. Rejects if the receiver
     * can't be reached; the next call connects again. Must not be called before the last call has ended.
     */
    async send(message: Uint8Array): Promise<void> {
      try {
        connection ??= await open();
        if (isClosed) disconnect();
        await connection?.write(message);
      } catch (error) {
        disconnect();
        throw error;
      }
    },
    /** Also ends a call of `send` that is in progress. */
    close() {
      isClosed = true;
      disconnect();
    },
  };
};
