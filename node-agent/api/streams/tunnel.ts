// Serves `tsctl port-forward`: opens TCP connections inside the network namespace of a task.
import { once } from "node:events";
import { Socket } from "node:net";
import { fieldError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import { tcpSocketIn } from "#net/kernel/sockets.ts";
import { familyOf, isLinkLocal6, splitPrefix } from "#net/model/cidr.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import type { AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";
import type { AgentTunnelRequest, TunnelOutput } from "#proto/gen/tools.ts";
import { joinSocket, resetSocket, type TunnelEvent } from "#proto/rpc/tunnel.ts";

/** Of one tunnel. Each one takes a descriptor of the agent, and memory up to its window. */
const MAX_CONNECTIONS = 1_024;
/** A server with a full backlog answers only a repeated SYN. */
const CONNECT_MS = 20_000;
/** How long clients may still read what a container has sent before its end. */
const LINGER_MS = 3_000;

/** The addresses on which a server may listen. Most are found at the first one. */
function* ownAddresses(netnsPath: string): Generator<string> {
  yield "127.0.0.1";
  using rtnl = Rtnl.open(netnsPath);
  const addresses = rtnl.addrDump().map(({ cidr }) => splitPrefix(cidr).address);
  yield* addresses.filter((address) => address !== "127.0.0.1" && !isLinkLocal6(address));
}

const connectInside = async (netnsPath: string, port: number): Promise<Socket> => {
  let reason = `nothing listens on TCP port ${port}`;
  const signal = AbortSignal.timeout(CONNECT_MS);
  for (const host of ownAddresses(netnsPath)) {
    const fd = tcpSocketIn(netnsPath, familyOf(host) === 6 ? "::" : "0.0.0.0");
    const socket = new Socket({ fd, allowHalfOpen: true }).on("error", () => {});
    try {
      await once(socket.connect({ host, port }), "connect", { signal });
      return socket;
    } catch (error) {
      socket.destroy();
      if (signal.aborted) throw new Error(`TCP port ${port} did not answer within ${CONNECT_MS / 1_000} s`);
      const { code, message } = error as NodeJS.ErrnoException;
      if (code !== "ECONNREFUSED") reason = message;
    }
  }
  throw new Error(reason);
};

type Connection = { socket?: Socket; receive?: (event: TunnelEvent) => void };

/** Resolves when the client has gone. Throws `conflict` if the container does not run. */
export const serveTunnel = async (
  { taskId }: AgentTunnelRequest,
  { tasks }: Pick<StreamContext, "tasks">,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
): Promise<void> => {
  const thread = (): number | undefined => runningThread(tasks.get(taskId)?.pid ?? 0);
  if (thread() === undefined) throw fieldError("conflict", "target", "its container is not running", "See `tsctl ps`");
  const push = (output: TunnelOutput["output"]): void => out.push({ frame: { $case: "tunnel", value: { output } } });
  const connections = new Map<number, Connection>();

  const open = async (id: number, port: number): Promise<void> => {
    const send = (event: TunnelEvent): void => push({ $case: "frame", value: { connection: id, event } });
    const connection: Connection = {};
    connections.set(id, connection);
    try {
      if (connections.size > MAX_CONNECTIONS) throw new Error(`at most ${MAX_CONNECTIONS} connections can be open`);
      const socket = await connectInside(`/proc/${thread()}/ns/net`, port);
      if (connections.get(id) !== connection) return resetSocket(socket);
      send({ $case: "opened", value: true });
      connection.socket = socket.on("close", () => connections.delete(id));
      connection.receive = joinSocket(socket, send, () => out.waitForRoom(MAX_WAITING_BYTES));
    } catch (error) {
      connections.delete(id);
      send(
        thread() === undefined ? { $case: "gone", value: true } : { $case: "reset", value: (error as Error).message },
      );
    }
  };
  const resetAll = (): void => {
    for (const { socket } of connections.values()) if (socket !== undefined) resetSocket(socket);
  };

  // A socket keeps its namespace alive, so a client that ignores the end of the container must not hold it.
  let lingering: NodeJS.Timeout | undefined;
  const ended = tasks.get(taskId)!.ended;
  const onEnded = (): void => {
    lingering = setTimeout(resetAll, LINGER_MS);
  };
  ended.addEventListener("abort", onEnded);
  push({ $case: "started", value: { task: "", node: "" } });
  try {
    for await (const { frame } of input) {
      if (frame?.$case === "cancel") break;
      if (frame?.$case !== "tunnel" || frame.value.event === undefined) continue;
      const { connection: id, event } = frame.value;
      if (event.$case === "open" && !connections.has(id)) void open(id, event.value);
      else connections.get(id)?.receive?.(event);
      if (event.$case === "reset") connections.delete(id);
      await out.waitForRoom(MAX_WAITING_BYTES);
    }
  } finally {
    ended.removeEventListener("abort", onEnded);
    clearTimeout(lingering);
    // A connection that the client has completed still delivers its data.
    for (const { socket } of connections.values())
      if (socket !== undefined && !(socket.readableEnded && socket.writableEnded)) resetSocket(socket);
    connections.clear();
  }
};
