// The client of NATS buffers and parses whatever it receives, also before TLS begins. So a broken server, or anybody on the
// path to it, could fill the leader's memory and block its event loop. The leader only publishes and needs nothing but short
// answers, so this transport disconnects a server that sends much more than it gets.
import {
  type ConnectionOptions,
  type NatsConnection,
  NatsConnectionImpl,
  setTransportFactory,
} from "@nats-io/transport-node";
// The package does not export its transport.
import {
  NodeTransport,
  nodeResolveHost,
} from "../../../node_modules/@nats-io/transport-node/lib/esm/node_transport.js";

/** How much a server may send at once. */
const MOST_BYTES = 1 << 20;
/** Acknowledgements have a fifth of the size of events. It is less than 1, because the client answers each PING. */
const ANSWER_SHARE = 0.5;

class LimitedTransport extends NodeTransport {
  #allowed = MOST_BYTES;

  // Both phases have listeners of their own, and TLS replaces the socket between them.
  override peekInfo(): ReturnType<NodeTransport["peekInfo"]> {
    this.#limitReceiving();
    return super.peekInfo();
  }

  override setupHandlers(): void {
    this.#limitReceiving();
    super.setupHandlers();
  }

  override send(frame: Uint8Array): void {
    this.#allowed = Math.min(this.#allowed + frame.length * ANSWER_SHARE, MOST_BYTES);
    super.send(frame);
  }

  /** The client's own transport leaves the socket open if the server has not sent its greeting, or does not read. */
  override close(error?: Error): Promise<void> {
    const closed = super.close(error);
    this.socket?.destroy();
    return closed;
  }

  #limitReceiving(): void {
    const { socket } = this;
    socket.on("data", ({ length }: Buffer) => {
      this.#allowed -= length;
      if (this.#allowed < 0) socket.destroy(new Error("the server sends much more than answers"));
    });
  }
}

/** Like `connect` of the client. */
export const connectLimited = (options: ConnectionOptions): Promise<NatsConnection> => {
  setTransportFactory({ factory: () => new LimitedTransport(), dnsResolveFn: nodeResolveHost });
  return NatsConnectionImpl.connect(options);
};
