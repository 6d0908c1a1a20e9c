// A server for one client that speaks enough of the NATS protocol for tests
// (https://docs.nats.io/reference/reference-protocols/nats-protocol).
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { TLSSocket } from "node:tls";

export type FakeNats = {
  readonly jetstream?: boolean;
  /** A certificate and its key in PEM. */
  readonly tls?: string;
  /** The answer to a message, "forbidden" if the client may not publish it, or undefined if there is none. */
  readonly answer?: (subject: string, body: string) => object | "forbidden" | undefined;
};

const serve = async (socket: Socket, { answer }: FakeNats): Promise<void> => {
  let subscription = "";
  /** The fields of the PUB whose body is the next line. */
  let published: string[] | undefined;
  for await (const line of createInterface({ input: socket, crlfDelay: Number.POSITIVE_INFINITY })) {
    if (published !== undefined) {
      const [subject, replyTo] = published;
      published = undefined;
      const result = answer?.(subject!, line);
      const body = JSON.stringify(result);
      if (result === "forbidden") socket.write(`-ERR 'Permissions Violation for Publish to "${subject}"'\r\n`);
      else if (result !== undefined) socket.write(`MSG ${replyTo} ${subscription} ${body.length}\r\n${body}\r\n`);
      continue;
    }
    const [verb, ...fields] = line.split(" ");
    if (verb === "PING") socket.write("PONG\r\n");
    if (verb === "SUB") subscription = fields.at(-1)!;
    if (verb === "PUB") published = fields;
  }
};

/** Listens on 127.0.0.1, and returns the port. Ends with the connection of its client. */
export const startFakeNats = async (options: FakeNats): Promise<number> => {
  const { jetstream, tls } = options;
  const info = { version: "2.10.0", proto: 1, headers: true, max_payload: 4_096, jetstream, tls_required: !!tls };
  const server = createServer((plain) => {
    server.close();
    plain.write(`INFO ${JSON.stringify(info)}\r\n`);
    const socket = tls === undefined ? plain : new TLSSocket(plain, { isServer: true, cert: tls, key: tls });
    // The client may refuse the certificate, or close the connection at any time.
    socket.on("error", () => {});
    serve(socket, options).catch(() => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
};
