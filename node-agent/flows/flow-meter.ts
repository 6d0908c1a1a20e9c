// Serves `tsctl net flows`: reports who talks to the containers of this node. Nothing is counted while no client asks.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { untilNextMultiple } from "#base/next-multiple.ts";
import type { Queue } from "#base/queue.ts";
import type { FlowCounter } from "#net/flows/counter.ts";
import { flowOf, flowOfLookup } from "#node-agent/flows/attribution.ts";
import type { FailedLookup } from "#node-agent/flows/failed-lookups.ts";
import { createFailureTimes } from "#node-agent/flows/failure-times.ts";
import { combineManyPorts } from "#node-agent/flows/many-ports.ts";
import { ownersOf } from "#node-agent/flows/owners.ts";
import type { View } from "#node-agent/session/view.ts";
import { type Flow, FlowsResponse } from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { createFlowSums, flowKey, MAX_FLOWS } from "#specs/flow-sums.ts";

const INTERVAL_MS = 1_000;
/** If this much data waits for the manager, later flows are added up until there is room. */
const MAX_WAITING_BYTES = 256 << 10;

export type FlowMeter = {
  /** Sends an empty answer at once, and then new flows every second until `signal` is aborted. */
  serve(out: Queue<AgentFrame>, signal: AbortSignal): Promise<void>;
};

export type FlowMeterOptions = {
  /** Begins to count. Throws if the kernel does not allow that. */
  readonly open: () => FlowCounter;
  /** Returns the lookups that have failed since the last call. */
  readonly failedLookups: () => readonly FailedLookup[];
  readonly view: () => View;
  /** The address of this node. */
  readonly nodeAddress: () => string;
  readonly clock: Pick<Clock, "now" | "monotonic" | "after">;
};

type Follower = { readonly onFlows: (flows: readonly Flow[]) => void; readonly onError: (error: unknown) => void };

export const createFlowMeter = ({ open, failedLookups, view, nodeAddress, clock }: FlowMeterOptions): FlowMeter => {
  const followers = new Set<Follower>();
  let stop = (): void => {};
  const noteFailure = createFailureTimes(() => clock.monotonic());
  const withFailureTime = (flow: Flow): Flow =>
    flow.refused + flow.unanswered === 0 ? flow : { ...flow, failingMs: noteFailure(flowKey(flow)) };

  const start = (): void => {
    const counter = open();
    // Forget those from before.
    failedLookups();
    const read = (): void => {
      const ownerOf = ownersOf(view(), nodeAddress());
      const sums = createFlowSums();
      for (const count of counter.take()) {
        const flow = flowOf(count, ownerOf);
        if (flow !== undefined) sums.add(flow);
      }
      for (const lookup of failedLookups()) {
        const task = view().tasks.get(lookup.taskId);
        if (task !== undefined) sums.add(flowOfLookup(lookup, task));
      }
      const flows = combineManyPorts(sums.all()).map(withFailureTime);
      for (const { onFlows } of followers) onFlows(flows);
    };
    let cancel = (): void => {};
    const schedule = (): void => {
      // All nodes read at the same time. So what both ends of a connection report is about the same second.
      cancel = clock.after(untilNextMultiple(clock.now(), INTERVAL_MS), () => {
        schedule();
        try {
          read();
        } catch (error) {
          for (const { onError } of followers) onError(error);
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
      const send = (flows: readonly Flow[]): void =>
        out.push({ frame: { $case: "flows", value: FlowsResponse.fromPartial({ flows: flows.slice(0, MAX_FLOWS) }) } });
      send([]);
      const ended = Promise.withResolvers<void>();
      const follower: Follower = {
        onFlows(flows) {
          for (const flow of flows) waiting.add(flow);
          if (out.size > MAX_WAITING_BYTES) return;
          const all = waiting.all();
          waiting = createFlowSums();
          if (all.length > 0) send(all);
        },
        onError: ended.reject,
      };
      followers.add(follower);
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
