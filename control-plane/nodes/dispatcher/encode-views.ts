// Encodes node views. The changes of a network are sent to every node on it, so they are encoded only once and their
// bytes are copied into the messages of all sessions.
import { constants, deflateRawSync } from "node:zlib";
import type { Steps } from "#base/steps.ts";
import { PART_ITEMS } from "#control-plane/nodes/view/network-table.ts";
import {
  type Assignment,
  Assignments,
  Assignment as Item,
  ManagerMessage,
  NetworkItems,
} from "#proto/gen/dispatcher.ts";
import { encodeMessage, encodeWith } from "#proto/rpc/encode.ts";

/**
 * The protobuf tags of `ManagerMessage.assignments`, `Assignments.put`, `NetworkItems.put` and `Assignments.networks`:
 * field number << 3 | wire type 2 (see "Message structure" in protobuf's encoding guide).
 */
const ASSIGNMENTS = (2 << 3) | 2;
const PUT = (4 << 3) | 2;
const NETWORKS = (6 << 3) | 2;

/** Changes of a network that are larger than this are compressed. It is done once for all nodes on the network. */
const PACK_FROM_BYTES = 4_096;
/** The usual settings allocate 256 KiB for each call. */
const SMALL_AND_FAST = { level: constants.Z_BEST_SPEED, windowBits: 13, memLevel: 6 };

const ENCODED = Symbol("encoded");

/**
 * Keeps the result of `encode` for each object. The objects are immutable. It is a property of the object itself: with a
 * `WeakMap` of 100,000 objects, the garbage collector stops the manager for 300 ms.
 */
const cached =
  <T extends object>(encode: (value: T) => Buffer): ((value: T) => Buffer) =>
  (value) => {
    const known = (value as { [ENCODED]?: Buffer })[ENCODED];
    if (known !== undefined) return known;
    const bytes = encode(value);
    Object.defineProperty(value, ENCODED, { value: bytes });
    return bytes;
  };

export const encodeItem = cached(
  (item: Assignment): Buffer => encodeWith((writer) => Item.encode(item, writer.uint32(PUT).fork()).join()),
);

const encodeNetwork = cached(({ networkId, complete, put, remove }: NetworkItems): Buffer => {
  const items = put.map(encodeItem);
  const changes = encodeWith((writer) => {
    NetworkItems.encode(NetworkItems.fromPartial({ remove }), writer);
    for (const item of items) writer.raw(item);
    return writer;
  });
  const packed = changes.length < PACK_FROM_BYTES ? undefined : deflateRawSync(changes, SMALL_AND_FAST);
  return encodeWith((writer) => {
    NetworkItems.encode(NetworkItems.fromPartial({ networkId, complete, packed }), writer.uint32(NETWORKS).fork());
    return (packed === undefined ? writer.raw(changes) : writer).join();
  });
});

const countItems = ({ put, remove }: NetworkItems): number => put.length + remove.length;

/**
 * Prepares `encodeManagerMessage` for a message with many items of networks. It yields before it does anything, because
 * many sessions may get this message at the same time, and even copying its bytes takes a while.
 */
export const encodeNetworksInSteps = function* ({ networks }: Assignments): Steps<void> {
  if (networks.reduce((sum, part) => sum + countItems(part), 0) <= PART_ITEMS) return;
  yield;
  let items = 0;
  for (const part of networks) {
    if (items >= PART_ITEMS) {
      items = 0;
      yield;
    }
    if (!(ENCODED in part)) items += countItems(part);
    encodeNetwork(part);
  }
};

const encodeOther = cached((message: ManagerMessage): Buffer => encodeMessage(ManagerMessage, message));

/** Equivalent to `ManagerMessage.encode`. Only the order of fields may differ, which has no meaning. */
export const encodeManagerMessage = (message: ManagerMessage): Uint8Array => {
  if (message.message?.$case !== "assignments") return encodeOther(message);
  const { put, networks, ...rest } = message.message.value;
  const own = encodeMessage(Assignments, { ...rest, put: [], networks: [] });
  const parts = [own, ...put.map(encodeItem), ...networks.map(encodeNetwork)];
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return Buffer.concat([encodeWith((writer) => writer.uint32(ASSIGNMENTS).uint32(length)), ...parts]);
};
