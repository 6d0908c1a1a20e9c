// Keeps a stream for the lease of one address open to one manager.

import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { sleepWith } from "#base/sleep.ts";
import { FloatingDefinition, type LeaseAnswer, LeaseRequest } from "#proto/gen/floating.ts";
import { connected, createClient, openChannel } from "#proto/rpc/client.ts";
import { clientCredentials, type Identity } from "#proto/rpc/security.ts";

const CHANNEL = { "grpc.keepalive_time_ms": 5_000, "grpc.keepalive_timeout_ms": 3_000 };
/** A new channel is opened after this time, because TCP would wait ever longer between its attempts. */
const CONNECT_MS = 3_000;
const BACKOFF = { firstMs: 100, longestMs: 1_000 };
/** Time for a last request to reach the manager. */
const CLOSE_MS = 500;

export type ManagerStreamOptions = {
  readonly manager: string;
  readonly address: string;
  readonly clock: Clock;
  /** Read for each connection. Managers close those whose certificate is no longer valid. */
  readonly identity: () => Identity;
  readonly onAnswer: (answer: LeaseAnswer) => void;
  readonly onEnded: () => void;
};

export type ManagerStream = {
  /** Drops the request if there is no connection. */
  send(request: LeaseRequest): void;
  /** Why the stream keeps failing, or "". */
  error(): string;
  close(): Promise<void>;
};

export const openManagerStream = (options: ManagerStreamOptions): ManagerStream => {
  const { manager, address, clock, identity, onAnswer, onEnded } = options;
  const sleep = sleepWith(clock);
  const cancelled = new AbortController();
  let isClosed = false;
  let requests: Queue<LeaseRequest> | undefined;
  let failure = { message: "", at: 0 };

  const runOnce = async (): Promise<void> => {
    const channel = openChannel(manager, clientCredentials(identity()), CHANNEL);
    try {
      if (!(await connected(channel, CONNECT_MS))) throw new TswarmError("unavailable", "it does not answer");
      if (isClosed) return;
      requests = createQueue();
      requests.push(LeaseRequest.fromPartial({ address }));
      const answers = createClient(FloatingDefinition, channel).lease(requests, { signal: cancelled.signal });
      for await (const answer of answers) onAnswer(answer);
    } finally {
      requests?.end();
      requests = undefined;
      channel.close();
      onEnded();
    }
  };

  const run = async (): Promise<void> => {
    const backoff = createBackoff(BACKOFF);
    while (!isClosed) {
      const began = clock.monotonic();
      await runOnce().catch((error) => {
        failure = { message: TswarmError.from(error).message, at: clock.monotonic() };
      });
      if (clock.monotonic() - began > BACKOFF.longestMs) backoff.reset();
      if (!isClosed) await sleep(backoff.next(), cancelled.signal);
    }
  };
  const running = run();

  return {
    send: (request) => requests?.push(request),
    error: () => (clock.monotonic() - failure.at < CONNECT_MS + BACKOFF.longestMs ? failure.message : ""),
    async close() {
      isClosed = true;
      requests?.end();
      if (requests) await Promise.race([running, sleep(CLOSE_MS, cancelled.signal)]);
      cancelled.abort();
    },
  };
};
