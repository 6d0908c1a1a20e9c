// Lets agents ping an address. A host answers even while its own agent is stalled or restarts.
import type { Clock } from "#base/clock.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { Probe, ProbeKind } from "#proto/gen/control.ts";

const PING_MS = 1_500;
/** An agent that is asked may be stalled itself. The one that waits for its session gives up after 5 s. */
const REPORT_MS = 3_000;

/** Resolves with whether any of the nodes gets an answer, or with undefined if none of them reports in time. */
export const pingHost = async (
  broker: Pick<Broker, "open">,
  clock: Clock,
  nodeIds: readonly string[],
  target: string,
): Promise<boolean | undefined> => {
  const probes = [Probe.fromPartial({ kind: ProbeKind.PROBE_PING, target, timeoutMs: PING_MS })];
  const over = Promise.withResolvers<void>();
  let isAnswered: boolean | undefined;
  const ask = async (nodeId: string): Promise<void> => {
    const stream = await broker.open(nodeId, { $case: "probe", value: { probes, hold: false } });
    void over.promise.then(stream.close);
    for await (const { frame } of stream.frames) {
      if (frame?.$case !== "probe") continue;
      isAnswered ||= frame.value.outcome === "answered";
      if (isAnswered) over.resolve();
      return;
    }
  };
  const cancel = clock.after(REPORT_MS, over.resolve);
  void Promise.allSettled(nodeIds.map(ask)).then(() => over.resolve());
  await over.promise;
  cancel();
  return isAnswered;
};
