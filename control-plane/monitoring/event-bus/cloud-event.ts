// The messages on the event bus: one subject for each object, and CloudEvents 1.0 in JSON
// (https://github.com/cloudevents/spec, structured mode).
import type { RecordedEvent } from "#control-plane/state/types.ts";
import type { Event } from "#proto/gen/control.ts";
import { reasonAttributes } from "#proto/model/task-reasons.ts";

/** Identifies an event in its cluster. All managers get the same ids. */
export type EventId = Pick<RecordedEvent, "version" | "ordinal">;

export type BusCluster = { readonly id: string; readonly name: string };

export type BusMessage = { readonly subject: string; readonly id: string; readonly body: string };

/** Subjects can't contain white space and wildcards. Dots separate their parts, also those of names such as "web.1". */
const token = (text: string): string => text.replaceAll(/[\s*>]|(?<=^|\.)(?=\.|$)/g, "_") || "_";

/** All subjects of a cluster begin with this. */
export const subjectRoot = (clusterName: string): string => `tswarm.${token(clusterName).replaceAll(".", "_")}`;

const formatId = (clusterId: string, { version, ordinal }: EventId): string => `${clusterId}.${version}.${ordinal}`;

const MESSAGE_ID = /^(.+)\.(\d+)\.(\d+)$/;

/** Whether a message with this id is an event of some cluster. Other programs can publish on the same subjects. */
export const isEventId = (id: string): boolean => MESSAGE_ID.test(id);

/** The part of a message id that identifies the event; undefined if another cluster published it. */
export const parseId = (clusterId: string, id: string): EventId | undefined => {
  const match = MESSAGE_ID.exec(id);
  return match?.[1] === clusterId ? { version: Number(match[2]), ordinal: Number(match[3]) } : undefined;
};

/** Whether the event comes after the one with this id. */
export const isAfter = ({ version, ordinal }: EventId, id: EventId): boolean =>
  version > id.version || (version === id.version && ordinal > id.ordinal);

/** The data of a message. Fields that don't apply to the event are left out. */
const dataOf = (event: Event): object => {
  const { id, name, reason, service, stack, node, image, exitCode, user, author } = event;
  const by = { user, account: author?.account, address: author?.address };
  const fields = { id, name, reason, service, stack, node, image, exitCode, ...by, ...reasonAttributes(event) };
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined && value !== ""));
};

const envelope = (
  cluster: BusCluster,
  id: string,
  type: string,
  subject: string | undefined,
  at: number,
  data: object,
) =>
  JSON.stringify({
    specversion: "1.0",
    id,
    source: `/tswarm/${cluster.id}`,
    type: `tswarm.${type}`,
    subject,
    time: new Date(at).toISOString(),
    datacontenttype: "application/json",
    data,
  });

export const busMessage = (cluster: BusCluster, recorded: RecordedEvent): BusMessage => {
  const { event } = recorded;
  const { type, action, name, at } = event;
  const id = formatId(cluster.id, recorded);
  return {
    subject: `${subjectRoot(cluster.name)}.events.${type}.${action}.${token(name)}`,
    id,
    body: envelope(cluster, id, `${type}.${action}`, name, at, dataOf(event)),
  };
};

/** Room for the rest of a message with samples. */
const ENVELOPE_BYTES = 512;

/** Splits a list so that the JSON of each part has at most `maxBytes`, unless a single item is larger. */
const splitBySize = (items: readonly object[], maxBytes: number): object[][] => {
  const parts: object[][] = [[]];
  let bytes = 0;
  for (const item of items) {
    const size = Buffer.byteLength(JSON.stringify(item)) + ",".length;
    if (bytes > 0 && bytes + size > maxBytes) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)!.push(item);
    bytes += size;
  }
  return parts;
};

/** Messages of at most `maxBytes` with a list of samples. Without `items`, one message without a list. */
export const sampleMessages = (
  cluster: BusCluster,
  name: string,
  items: readonly object[] | undefined,
  at: number,
  maxBytes: number,
): BusMessage[] => {
  const subject = `${subjectRoot(cluster.name)}.${name}`;
  const parts = items === undefined ? [undefined] : splitBySize(items, maxBytes - ENVELOPE_BYTES);
  return parts.map((part, i) => {
    const id = `${cluster.id}.${name}.${at}.${i}`;
    return { subject, id, body: envelope(cluster, id, name, undefined, at, { [name]: part }) };
  });
};
