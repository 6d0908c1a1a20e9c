// What the event bus gets besides events, and how it is measured.
import type { Clock } from "#base/clock.ts";
import { sleepWith } from "#base/sleep.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { type ControlDefinition, type Flow, FlowsRequest, StatsRequest, type Usage } from "#proto/gen/control.ts";
import { wordFor } from "#proto/model/enum-word.ts";
import { createFlowSums } from "#proto/model/flow-sums.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import type { RpcClient } from "#proto/rpc/client.ts";
import { PROTOCOLS } from "#specs/network/ports.ts";
import type { SampleSource } from "./samples.ts";

const EVERY_MS = 10_000;
const FIRST_MS = 1_000;

export type SampleOptions = {
  readonly state: Pick<ReadTx, "get">;
  readonly control: RpcClient<ControlDefinition>;
  readonly findings: () => Promise<readonly Finding[] | undefined>;
  readonly clock: Pick<Clock, "after">;
};

export const findingSample = ({
  kind,
  code,
  args,
  title,
  text,
  since,
  command,
  cause,
  remedy,
  affected,
}: Finding): object => ({
  ...{ kind, code, args, title, text },
  ...(cause && { cause, remedy }),
  ...(affected && { affected }),
  since: since === 0 ? undefined : new Date(since).toISOString(),
  command,
});

/** `cpus`: how many of them are in use. Bytes are counted since the start of the container or node, except for memory. */
export const usageSample = (place: object, usage: Usage): object => {
  const { nanoCpus, memoryBytes, memoryLimitBytes, receivedBytes, sentBytes, readBytes, writtenBytes, pids } = usage;
  const counters = { receivedBytes, sentBytes, readBytes, writtenBytes, pids };
  return { ...place, cpus: Math.round(nanoCpus / 1e6) / 1_000, memoryBytes, memoryLimitBytes, ...counters };
};

/** What was counted since the previous message. */
export const flowSample = (flow: Flow): object => {
  const { from, to, network, protocol, port, connections, refused, unanswered, unresolved, rttUs } = flow;
  const { sentBytes, sentPackets, receivedBytes, receivedPackets, otherProtocol } = flow;
  return {
    ...{ from: from?.name, to: to?.name, network, protocol: otherProtocol ?? wordFor(PROTOCOLS, protocol), port },
    ...{ connections, refused, unanswered, unresolved },
    ...(flow.policy && { denied: flow.denied ?? 0, audited: flow.audited ?? 0 }),
    ...{ sentBytes, sentPackets, receivedBytes, receivedPackets },
    rttMs: rttUs === 0 ? undefined : rttUs / 1_000,
  };
};

export const sampleSources = ({ state, control, findings, clock }: SampleOptions): SampleSource[] => {
  const sleep = sleepWith(clock);

  const measure = async (signal: AbortSignal): Promise<object[]> => {
    const samples: object[] = [];
    for (const hosts of [true, false])
      for await (const { nodeId, hostname, host, containers } of control.stats(StatsRequest.fromPartial({ hosts }), {
        signal,
      })) {
        const place = { node: nodeNameOr(state.get("node", nodeId), hostname) };
        if (host !== undefined) samples.push(usageSample(place, host));
        for (const { taskId, taskName, usage } of containers) {
          const service = state.get("task", taskId)?.serviceName || undefined;
          if (usage !== undefined) samples.push(usageSample({ ...place, service, container: taskName }, usage));
        }
      }
    return samples;
  };

  /** Repeats a measurement. Undefined: there is nothing to publish yet. */
  async function* repeated(read: () => Promise<object[] | undefined>, signal: AbortSignal): AsyncGenerator<object[]> {
    while (!signal.aborted) {
      const samples = await read();
      if (samples !== undefined) yield samples;
      await sleep(samples === undefined ? FIRST_MS : EVERY_MS, signal);
    }
  }

  async function* flows(signal: AbortSignal): AsyncGenerator<object[]> {
    let sums = createFlowSums();
    const follow = async (): Promise<void> => {
      for await (const answer of control.flows(FlowsRequest.fromPartial({}), { signal }))
        for (const flow of answer.flows) sums.add(flow);
    };
    let isOver = false;
    const ended = follow().finally(() => {
      isOver = true;
    });
    while (!isOver) {
      await Promise.race([sleep(EVERY_MS, signal), ended]);
      const counted = sums.all();
      sums = createFlowSums();
      yield counted.map(flowSample);
    }
  }

  return [
    { name: "findings", read: (signal) => repeated(async () => (await findings())?.map(findingSample), signal) },
    { name: "usage", read: (signal) => repeated(() => measure(signal), signal) },
    { name: "flows", read: flows },
  ];
};
