// Prepares a hijacked connection for HTTP/2.
import { type Duplex, duplexPair } from "node:stream";

export type Transport = {
  readonly stream: Duplex;
  /** Resolves when either side has ended the connection. */
  readonly closed: Promise<void>;
};

/**
 * node:http2 can't have the socket itself: it refuses TLS without ALPN, and it would not notice that a client has gone, because
 * sockets of the Engine API stay half open.
 */
export const transportOver = (connection: Duplex): Transport => {
  const [outer, stream] = duplexPair();
  for (const side of [outer, stream]) side.on("error", () => {});
  connection.pipe(outer).pipe(connection);
  const closed = new Promise<void>((resolve) => {
    if (connection.destroyed || connection.readableEnded) resolve();
    connection.once("end", resolve).once("close", resolve);
    stream.once("close", resolve);
  });
  return { stream, closed: closed.then(() => void stream.destroy()) };
};
