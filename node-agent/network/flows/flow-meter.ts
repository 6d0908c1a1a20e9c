// Serves `tsctl net flows`: reports who talks to the containers of this node. Nothing is counted while no client asks.
import { TswarmError } from "#base/errors.ts";
import { CHECK_MS, createPacer, watchSeconds } from "#base/flow-control/pacer.ts";
import { untilNextMultiple } from "#base/next-multiple.ts";
import type { Queue } from "#base/queue.ts";
import type { FlowCounter } from "#net/flows/counter.ts";
import { createFailureTimes } from "#node-agent/network/flows/failure-times.ts";
import { createFlowReader, type FlowReaderOptions } from "#node-agent/network/flows/flow-reader.ts";
import { combineManyPorts } from "#node-agent/network/flows/many-ports.ts";
import { type Flow, FlowsResponse } from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { createFlowSums, failedAttempts, flowKey, MAX_FLOWS, MAX_RECENT } from "#proto/model/flow-sums.ts";

/** A failure is urgent if its flow has had none for this time. The dashboard may show such a flow as working. */
const URGENT_AFTER_MS = 3_000;
/** If this much data waits for the manager, later flows are added up until there is room. */
const MAX_WAITING_BYTES = 256 << 10;
/** How often the tables of the containers are read, and how old a reading may be for a new client. */
const SCAN_MS = 10_000;
const FRESH_SCAN_MS = 500;

export type FlowMeter = {
  /**
   * Sends an empty answer at once, and then new flows every second until `signal` is aborted. If a flow begins to fail, the
   * answer of that second is sent early.
   */
  serve(out: Queue<AgentFrame>, signal: AbortSignal): Promise<void>;
};

export type FlowMeterOptions = FlowReaderOptions & {
  /** Begins to count. Throws if the kernel does not allow that. */
  readonly open: () => FlowCounter;
};

type Follower = {
  /** Within a second, `flows` has only unanswered attempts. */
  readonly onFlows: (flows: readonly Flow[], isNewSecond: boolean) => void;
  readonly onError: (error: unknown) => void;
};

export const createFlowMeter = (options: FlowMeterOptions): FlowMeter => {
  const { open, clock, denials } = options;
  const followers = new Set<Follower>();
  let stop = (): void => {};
  const reader = createFlowReader(options);
  const fail = (error: unknown): void => {
    for (const { onError } of followers) onError(error);
  };

  const start = (): void => {
    const counter = open();
    // Those from before are not counted.
    reader.takeLookups();
    denials?.read();
    denials?.take();
    const hasSecondBegun = watchSeconds(clock.now());
    let cancel = (): void => {};
    const schedule = (): void => {
      // All nodes read at the same time. So what both ends of a connection report is about the same second.
      cancel = clock.after(untilNextMultiple(clock.now(), CHECK_MS), () => {
        schedule();
        try {
          const isNewSecond = hasSecondBegun(clock.now());
          const flows = reader.read(counter, isNewSecond);
          reader.scan(SCAN_MS).catch(fail);
          for (const { onFlows } of followers) onFlows(flows, isNewSecond);
        } catch (error) {
          fail(error);
        }
      });
    };
    schedule();
    stop = () => {
      cancel();
      counter.close();
    };
  };

  return {
    async serve(out, signal) {
      if (signal.aborted) return;
      if (followers.size === 0)
        try {
          start();
        } catch (error) {
          const { message } = TswarmError.from(error);
          throw new TswarmError("unsupported", `the kernel does not allow the agent to count packets: ${message}`);
        }
      let waiting = createFlowSums();
      const send = (flows: readonly Flow[], early: boolean, recent: Flow[] = []): void => {
        const value = FlowsResponse.fromPartial({ flows: flows.slice(0, MAX_FLOWS), early, recent });
        out.push({ frame: { $case: "flows", value } });
      };
      send([], false);
      const earlier = combineManyPorts(denials?.earlier() ?? []).slice(0, MAX_FLOWS);
      if (earlier.length > 0)
        out.push({ frame: { $case: "flows", value: FlowsResponse.fromPartial({ earlier: { flows: earlier } }) } });
      const pacer = createPacer();
      const failingFor = createFailureTimes(() => clock.monotonic(), URGENT_AFTER_MS);
      const ended = Promise.withResolvers<void>();
      const follower: Follower = {
        onFlows(flows, isNewSecond) {
          for (const flow of flows) {
            waiting.add(flow);
            if (failedAttempts(flow) > 0 && failingFor(flowKey(flow)) === 0) pacer.hurry();
          }
          if (out.size > MAX_WAITING_BYTES || !pacer.isDue(isNewSecond)) return;
          // The ports of a scan are spread over several readings.
          const all = combineManyPorts(waiting.all());
          waiting = createFlowSums();
          const recent = reader.recent().slice(0, MAX_RECENT);
          if (all.length + recent.length > 0) send(all, !isNewSecond, recent);
        },
        onError: ended.reject,
      };
      followers.add(follower);
      reader.scan(FRESH_SCAN_MS).catch(fail);
      signal.addEventListener("abort", () => ended.resolve(), { once: true });
      try {
        await ended.promise;
      } finally {
        followers.delete(follower);
        if (followers.size === 0) stop();
      }
    },
  };
};
