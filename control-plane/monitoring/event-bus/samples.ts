// Publishes what changes all the time: findings, resource usage and flows. The bus passes these messages on and does not store
// them. While nobody subscribes to one of them, nothing is measured for it.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import { type BusCluster, type BusMessage, sampleMessages } from "./cloud-event.ts";

export type SampleSource = {
  /** The last part of the subject, and the name of the list in the messages. */
  readonly name: string;
  /** Measures until `signal` is aborted or the caller has enough. */
  readonly read: (signal: AbortSignal) => AsyncIterable<readonly object[]>;
};

/** How often it looks for subscribers while there are none. */
const IDLE_MS = 10_000;

export type Sampling = {
  readonly cluster: BusCluster;
  readonly clock: Pick<Clock, "now" | "after">;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** The size of the largest message that the bus accepts. */
  readonly maxBytes: number;
  /** Publishes a message. Resolves with whether somebody has received it. */
  readonly offer: (message: BusMessage) => Promise<boolean>;
};

const publishSource = async ({ name, read }: SampleSource, sampling: Sampling): Promise<void> => {
  const { cluster, clock, signal, maxBytes, offer } = sampling;
  const publish = async (items: readonly object[] | undefined): Promise<boolean> => {
    const isReceived = await Promise.all(sampleMessages(cluster, name, items, clock.now(), maxBytes).map(offer));
    return isReceived.includes(true);
  };
  // A message without a list, to find out whether there are subscribers.
  if (!(await publish(undefined))) return;
  const enough = new AbortController();
  try {
    for await (const items of read(AbortSignal.any([signal, enough.signal])))
      if (signal.aborted || !(await publish(items))) return;
  } finally {
    enough.abort();
  }
};

/** Runs until the signal is aborted. */
export const publishSamples = async (sources: readonly SampleSource[], sampling: Sampling): Promise<void> => {
  const { clock, logger, signal } = sampling;
  const sleep = sleepWith(clock);
  const keep = async (source: SampleSource): Promise<void> => {
    while (!signal.aborted) {
      await publishSource(source, sampling).catch((error) => {
        if (!signal.aborted) logger.warn("failed to publish samples", { name: source.name, error });
      });
      await sleep(IDLE_MS, signal);
    }
  };
  await Promise.all(sources.map(keep));
};
