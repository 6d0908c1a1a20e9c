// The descriptions of the node that are sent on one stream. The leader says how many of them it has committed.
import type { Outbox } from "#base/flow-control/outbox.ts";
import type { AgentMessage } from "#proto/gen/dispatcher.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

export type Descriptions = {
  /** Resolves when this description or a later one is confirmed. */
  send(description: NodeDescription): Promise<void>;
  /** @param count of a DescriptionAck, or Infinity when the stream has ended */
  confirm(count: number): void;
};

export const createDescriptions = (out: Outbox<AgentMessage>): Descriptions => {
  let [sent, confirmed] = [0, 0];
  /** By the number of the message, from 1. */
  const waiting = new Map<number, PromiseWithResolvers<void>>();
  return {
    async send(value) {
      // It replaces a description that still waits in the outbox.
      const number = sent + 1;
      if (number <= confirmed) return;
      if (!waiting.has(number)) waiting.set(number, Promise.withResolvers());
      out.put("description", () => {
        sent++;
        return { message: { $case: "description", value } };
      });
      await waiting.get(number)!.promise;
    },
    confirm(count) {
      confirmed = count;
      for (const [number, { resolve }] of waiting) if (number <= count && waiting.delete(number)) resolve();
    },
  };
};
