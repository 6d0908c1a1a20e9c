// Streams between a manager and an agent, for logs, exec and diagnostics. The manager sends a request through the
// agent's session, and the agent opens a stream to the manager. The broker connects both ends by the stream id. Nodes
// therefore need not be reachable from managers.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createLatch, type Latch } from "#base/latch.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { createSessions } from "#control-plane/nodes/dispatcher/node-sessions.ts";
import type { AgentFrame, ClientFrame, StreamRequest } from "#proto/gen/dispatcher.ts";
import { fromErrorDetail } from "#proto/rpc/error-detail.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const OPEN_TIMEOUT_MS = 10_000;
/** A complete check of a node's networking takes several seconds. */
const ANSWER_TIMEOUT_MS = 30_000;
/** If more than this waits for the agent, senders are slowed down. */
const MAX_WAITING_BYTES = 512 << 10;

export type AgentStream = {
  /** Ends when the agent has finished. Throws the error that the agent sent, or `unavailable` if its node is lost. */
  readonly frames: AsyncIterable<AgentFrame>;
  /** Resolves when more can be sent, or the stream has ended. */
  send(frame: ClientFrame): Promise<void>;
  /** Ends `frames`, and cancels the agent's work if it has not finished. */
  close(): void;
};

type Waiting = {
  readonly nodeId: string;
  /** The request, while it waits for the node's session. */
  unsent?: Request | undefined;
  connect(stream: AgentStream): void;
  fail(error: TswarmError): void;
};

type Request = NonNullable<StreamRequest["request"]>;

/** These wait for a node that is still looking for the new leader. A diagnosis reports its absence at once. */
const USER_COMMANDS: ReadonlySet<Request["$case"]> = new Set([
  "exec",
  "container",
  "files",
  "debug",
  "move",
  "backup",
  "restore",
]);

export type Broker = {
  /**
   * Opens a stream to the node's agent. Throws `unavailable` if the node has no session or does not respond in time.
   */
  open(nodeId: string, request: Request): Promise<AgentStream>;
  /**
   * Opens a stream, and opens it again with a new `request()` whenever the node has a new session. Ends when the agent
   * has finished, or when `signal` aborts. Throws the error that the agent sent, or `not_leader` when this manager is
   * no longer the leader.
   * @param onLost called when the node is not reachable. The stream continues when it is back.
   * @param onOpen called with each stream, for callers that send frames
   */
  follow(
    nodeId: string,
    request: () => Request,
    onLost: (error: TswarmError) => void,
    signal: AbortSignal,
    onOpen?: (stream: AgentStream) => void,
  ): AsyncGenerator<AgentFrame>;
  /**
   * Like `follow`, for requests with a single response: returns only the first frame. `onLost` is also called if there
   * is no response within 30 s, and must abort `signal` then.
   */
  readonly ask: Broker["follow"];
  /** Handles the Dispatcher.Serve call, with which an agent opens a stream. */
  serve(frames: AsyncIterable<AgentFrame>, context: RpcContext): AsyncIterable<ClientFrame>;
  /** Must be called when a node has a new session. */
  connected(nodeId: string): void;
  /** Must be called when a node's session has ended. Streams that it has not opened yet fail. */
  abandon(nodeId: string): void;
  /** Must be called when a node is down or removed. Its open streams fail: a node that is cut off can't end them. */
  nodeLost(nodeId: string): void;
  /** Must be called when this manager becomes the leader. */
  start(): void;
  /** Must be called when this manager is no longer the leader. */
  stop(error: TswarmError): void;
};

/** The node is not reachable, but may come back. `follow` opens the stream again then. */
class NodeLost extends TswarmError {
  constructor(node: string, problem: string) {
    super("unavailable", `node ${node} ${problem}`);
  }
}

/** The agent's frames, until the agent has finished or `over` opens. */
async function* framesUntil(
  frames: AsyncIterator<AgentFrame>,
  over: Latch,
  onDone: () => void,
  lost: () => TswarmError,
  isLost: () => boolean,
): AsyncGenerator<AgentFrame> {
  for (;;) {
    const step = await over.untilOpen(
      frames.next().catch(() => {
        throw lost();
      }),
    );
    if (step === undefined && isLost()) throw lost();
    if (step === undefined) return;
    if (step.done || step.value.frame?.$case === "error") onDone();
    if (step.done) return;
    // An agent must not decide whether and where the client retries.
    if (step.value.frame?.$case === "error")
      throw fromErrorDetail({ ...step.value.frame.value, retryable: false, leaderAddr: "" });
    yield step.value;
  }
}

/**
 * @param send sends a request through the node's session. Returns false if the node has no session.
 * @param nameOf the name of a node for error messages
 * @param isAwaited whether the node was up when this manager became the leader, and has not connected since
 */
export const createBroker = (
  send: (nodeId: string, request: StreamRequest) => boolean,
  newId: () => string,
  clock: Clock,
  nameOf: (nodeId: string) => string = (nodeId) => nodeId,
  isAwaited: (nodeId: string) => boolean = () => false,
): Broker => {
  const disconnected = (nodeId: string): TswarmError =>
    new NodeLost(nameOf(nodeId), "is not connected: see tsctl node ls");
  const waiting = new Map<string, Waiting>();
  /** By node id: a function for each open stream, which makes it fail. */
  const served = new Map<string, Set<() => void>>();
  const sessions = createSessions();
  const failWaiting = (nodeId: string): void => {
    for (const waiter of [...waiting.values()]) if (waiter.nodeId === nodeId) waiter.fail(disconnected(nodeId));
  };
  const broker: Broker = {
    open(nodeId, request) {
      const streamId = newId();
      return new Promise((resolve, reject) => {
        const done = (): void => {
          cancel();
          waiting.delete(streamId);
        };
        const fail = (error: TswarmError): void => {
          done();
          reject(error);
        };
        const cancel = clock.after(OPEN_TIMEOUT_MS, () =>
          fail(
            new NodeLost(
              nameOf(nodeId),
              `did not open the stream within ${OPEN_TIMEOUT_MS / 1000} s: see its agent's log`,
            ),
          ),
        );
        waiting.set(streamId, {
          nodeId,
          fail,
          connect(stream) {
            done();
            resolve(stream);
          },
        });
        if (send(nodeId, { streamId, request })) return;
        if (isAwaited(nodeId) && USER_COMMANDS.has(request.$case)) waiting.get(streamId)!.unsent = request;
        else fail(disconnected(nodeId));
      });
    },
    async *follow(nodeId, request, onLost, signal, onOpen) {
      for (;;) {
        const session = await sessions.next(nodeId, signal, () => onLost(disconnected(nodeId)));
        if (session === undefined) return;
        try {
          const stream = await broker.open(nodeId, request());
          onOpen?.(stream);
          const { close } = stream;
          if (session.aborted || signal.aborted) close();
          for (const over of [session, signal]) over.addEventListener("abort", close, { once: true });
          try {
            yield* stream.frames;
          } finally {
            for (const over of [session, signal]) over.removeEventListener("abort", close);
            close();
          }
          if (!session.aborted) return;
        } catch (error) {
          if (!(error instanceof NodeLost)) throw error;
          if (!session.aborted) onLost(error);
        }
      }
    },
    async *ask(nodeId, request, onLost, signal) {
      const noAnswer = (): void =>
        onLost(
          new NodeLost(nameOf(nodeId), `did not respond within ${ANSWER_TIMEOUT_MS / 1000} s: see its agent's log`),
        );
      const cancel = clock.after(ANSWER_TIMEOUT_MS, noAnswer);
      try {
        for await (const frame of broker.follow(nodeId, request, onLost, signal)) {
          cancel();
          yield frame;
          return;
        }
        if (!signal.aborted) noAnswer();
      } finally {
        cancel();
      }
    },
    async *serve(frames, context) {
      const iterator = frames[Symbol.asyncIterator]();
      const first = await iterator.next();
      const id = !first.done && first.value.frame?.$case === "streamId" ? first.value.frame.value : "";
      const waiter = waiting.get(id);
      if (!waiter || waiter.nodeId !== context.peer?.nodeId)
        throw new TswarmError("not_found", `no client is waiting for stream ${id || "(without an id)"}`);
      const out = createQueue<ClientFrame>(messageBytes);
      const over = createLatch();
      let done = false;
      let isLost = false;
      const fail = (): void => {
        isLost = true;
        close();
      };
      const ofNode = served.get(waiter.nodeId) ?? new Set();
      served.set(waiter.nodeId, ofNode.add(fail));
      context.signal.addEventListener("abort", () => ofNode.delete(fail), { once: true });
      const close = (): void => {
        if (over.isOpen()) return;
        ofNode.delete(fail);
        out.end();
        over.open();
        // The agent may not be reading, for example while a program does not read its input. Only a reset reaches it
        // then.
        if (!done) context.reset();
      };
      // The connection to the agent was lost.
      context.signal.addEventListener("abort", () => out.end(), { once: true });
      waiter.connect({
        frames: framesUntil(
          iterator,
          over,
          () => {
            done = true;
          },
          () => disconnected(waiter.nodeId),
          () => isLost,
        ),
        send(frame) {
          out.push(frame);
          return out.waitForRoom(MAX_WAITING_BYTES);
        },
        close,
      });
      yield* out;
    },
    connected(nodeId) {
      sessions.begin(nodeId);
      for (const [streamId, waiter] of waiting)
        if (waiter.nodeId === nodeId && waiter.unsent && send(nodeId, { streamId, request: waiter.unsent }))
          waiter.unsent = undefined;
    },
    abandon(nodeId) {
      sessions.end(nodeId);
      failWaiting(nodeId);
    },
    nodeLost(nodeId) {
      failWaiting(nodeId);
      for (const fail of served.get(nodeId) ?? []) fail();
      served.delete(nodeId);
    },
    start: sessions.start,
    stop: sessions.stop,
  };
  return broker;
};
