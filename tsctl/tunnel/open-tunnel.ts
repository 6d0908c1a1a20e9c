// The client's end of a tunnel to one task.
import type { Socket } from "node:net";
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import type { Control } from "#client/connection.ts";
import { streamEnded } from "#client/retry.ts";
import type { TunnelInput, TunnelStarted } from "#proto/gen/tools.ts";
import { joinSocket, resetSocket, type TunnelEvent } from "#proto/rpc/tunnel.ts";

const MAX_WAITING_BYTES = 512 << 10;

export type Tunnel = TunnelStarted & {
  /** False when new connections need another tunnel. */
  isUsable(): boolean;
  /** Resolves when the socket is connected with the task's port. Until then it is not read, so it can try another tunnel. */
  connect(socket: Socket, port: number): Promise<void>;
};

type Connection = { receive(event: TunnelEvent): void; fail(error: TswarmError): void };

/** @param onBroken called if the tunnel fails while it has connections */
export const openTunnel = async (
  control: Control,
  ref: string,
  signal: AbortSignal,
  onBroken: (error: TswarmError) => void,
): Promise<Tunnel> => {
  const inputs = createQueue<TunnelInput>(messageBytes);
  inputs.push({ input: { $case: "start", value: ref } });
  const started = Promise.withResolvers<TunnelStarted>();
  const connections = new Map<number, Connection>();
  let isRetired = false;
  let lastId = 0;
  const endIfUnused = (): void => {
    if (isRetired && connections.size === 0) inputs.end();
  };
  const forget = (id: number): void => {
    connections.delete(id);
    endIfUnused();
  };

  const read = async (): Promise<never> => {
    for await (const { output } of control.tunnel(inputs, { signal })) {
      if (output?.$case === "started") started.resolve(output.value);
      if (output?.$case === "frame" && output.value.event)
        connections.get(output.value.connection)?.receive(output.value.event);
      if (output?.$case === "retired") isRetired = true;
      endIfUnused();
    }
    throw streamEnded("the tunnel");
  };
  void read().catch((thrown) => {
    const error = TswarmError.from(thrown);
    isRetired = true;
    inputs.end();
    started.reject(error);
    if (connections.size > 0 && !signal.aborted) onBroken(error);
    for (const connection of connections.values()) connection.fail(error);
  });
  const { task, node } = await started.promise;
  const ended = (): TswarmError => new TswarmError("unavailable", `${task} has ended`);

  const connect: Tunnel["connect"] = (socket, port) =>
    new Promise((resolve, reject) => {
      if (isRetired) return reject(ended());
      const id = ++lastId;
      const send = (event: TunnelEvent): void =>
        inputs.push({ input: { $case: "frame", value: { connection: id, event } } });
      const onOpened = (): void => {
        resolve();
        if (socket.destroyed) {
          send({ $case: "reset", value: "the client has gone" });
          forget(id);
          return;
        }
        connections.set(id, {
          receive: joinSocket(socket, send, () => inputs.waitForRoom(MAX_WAITING_BYTES)),
          fail: () => resetSocket(socket),
        });
        socket.on("close", () => forget(id));
      };
      const onAnswer = (event: TunnelEvent): void => {
        if (event.$case === "opened") onOpened();
        else {
          isRetired ||= event.$case === "gone";
          reject(event.$case === "reset" ? new TswarmError("not_found", `${task}: ${event.value}`) : ended());
          forget(id);
        }
      };
      connections.set(id, { receive: onAnswer, fail: reject });
      send({ $case: "open", value: port });
    });
  return { task, node, connect, isUsable: () => !isRetired };
};
