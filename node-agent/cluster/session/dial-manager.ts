// Opens the channel for one attempt at a session. grpc-js would finish a TLS handshake even after its channel was closed. A
// manager with a queue of handshakes would then work for agents that have given up.
import type { Socket } from "node:net";
import type { ChannelCredentials, Client } from "@grpc/grpc-js";
import { openChannel } from "#proto/rpc/client.ts";

/** Closing the channel resets its connection if the handshake has not ended. */
export const dialManager = (address: string, credentials: ChannelCredentials, onConnected?: () => void): Client => {
  const handshaking = new Set<Socket>();
  let isClosed = false;
  const watched: ChannelCredentials = Object.create(credentials);
  watched._createSecureConnector = (...args) => {
    const connector = credentials._createSecureConnector(...args);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => {
      if (isClosed) return Promise.reject(new Error("the channel was closed"));
      onConnected?.();
      handshaking.add(socket);
      return connect(socket).finally(() => handshaking.delete(socket));
    };
    return connector;
  };
  const channel = openChannel(address, watched, { "grpc.use_local_subchannel_pool": 1 });
  const close = channel.close.bind(channel);
  channel.close = () => {
    isClosed = true;
    close();
    for (const socket of handshaking) if (!socket.destroyed) socket.resetAndDestroy();
    handshaking.clear();
  };
  return channel;
};
