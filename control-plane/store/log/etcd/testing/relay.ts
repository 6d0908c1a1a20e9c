// A TCP relay to etcd that can hold back what passes it.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export type Relay = {
  readonly endpoint: string;
  /** Applies to the present connections. */
  hold(direction: "requests" | "responses"): void;
  release(): void;
  /** Closes all connections, and new ones too until `release`. */
  cut(): void;
  close(): void;
};

export const startRelay = async (target: string, bytesPerMs?: number): Promise<Relay> => {
  const sources = { requests: [] as Socket[], responses: [] as Socket[] };
  const sockets = (): Socket[] => Object.values(sources).flat();
  let isCut = false;
  const forward = (from: Socket, to: Socket): Socket =>
    from
      .on("data", (data) => {
        if (bytesPerMs === undefined) return void to.write(data);
        from.pause();
        setTimeout(() => to.write(data, () => from.resume()), data.length / bytesPerMs);
      })
      .on("close", () => to.end())
      .on("error", () => {});
  const server = createServer({ noDelay: true }, (client) => {
    if (isCut) return void client.destroy();
    const etcd = connect(Number(target.split(":")[1]), "127.0.0.1").setNoDelay();
    sources.requests.push(forward(client, etcd));
    sources.responses.push(forward(etcd, client));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets()) socket.destroy();
  };
  return {
    endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    hold(direction) {
      for (const socket of sources[direction]) socket.pause();
    },
    release() {
      isCut = false;
      for (const socket of sockets()) socket.resume();
    },
    close() {
      cut();
      server.close();
    },
  };
};
