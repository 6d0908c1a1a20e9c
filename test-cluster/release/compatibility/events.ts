// Lists the kinds of events, and the subjects and fields of messages on the event bus.
import type { Registry } from "@bufbuild/protobuf";
import { type BusMessage, busMessage, sampleMessages } from "#control-plane/monitoring/event-bus/cloud-event.ts";
import { sampleSources } from "#control-plane/monitoring/event-bus/sample-sources.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { EVENT_KINDS } from "#control-plane/store/events/kinds.ts";
import type { Event } from "#proto/gen/control.ts";
import { fullClient, fullMessage, TEXT } from "./full-messages.ts";
import { jsonKeys } from "./json-keys.ts";

const CLUSTER = { id: TEXT, name: TEXT };

const fieldsOf = ({ subject, body }: BusMessage): string[] =>
  jsonKeys(JSON.parse(body)).map((key) => `event-bus ${subject} ${key}`);

/** The first message with findings, with usage and with flows. */
const firstSamples = async (registry: Registry): Promise<BusMessage[]> => {
  const objectOf = (table: string): unknown =>
    fullMessage(registry.getMessage(table === "node" ? "tswarm.v1.Node" : "tswarm.v1.Task")!);
  const sources = sampleSources({
    state: { get: objectOf as ReadTx["get"] },
    control: fullClient(registry, "tswarm.v1.Control"),
    findings: async () => [
      { kind: "wrong", code: TEXT, args: {}, title: TEXT, text: TEXT, since: 1, command: TEXT, about: ["nodes", TEXT] },
    ],
    clock: { after: () => () => {} },
  });
  const messages: BusMessage[] = [];
  for (const { name, read } of sources)
    for await (const samples of read(new AbortController().signal)) {
      messages.push(...sampleMessages(CLUSTER, name, samples, 1, Number.POSITIVE_INFINITY));
      break;
    }
  return messages;
};

export const eventItems = async (registry: Registry): Promise<string[]> => {
  const event = fullMessage(registry.getMessage("tswarm.v1.Event")!) as unknown as Event;
  const messages = [busMessage(CLUSTER, { version: 1, ordinal: 1, event }), ...(await firstSamples(registry))];
  const kinds = Object.values(EVENT_KINDS).flat();
  return [...kinds.map(({ type, action }) => `event ${type} ${action}`), ...messages.flatMap(fieldsOf)];
};
