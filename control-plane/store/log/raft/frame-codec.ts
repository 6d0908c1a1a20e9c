// Encodes RaftFrame of proto/v1/raft.proto by hand: it is on the hot path, and the generated code is ten times slower.
// Fields: 1 cluster_id string, 2 from uint64, 3 to uint64, 4 messages repeated bytes. Unknown fields are skipped.
import { TswarmError } from "#base/errors.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";

export type Frame = {
  readonly clusterId: string;
  readonly from: number;
  readonly to: number;
  readonly messages: readonly Uint8Array[];
};

const CLUSTER = 0x0a;
const FROM = 0x10;
const TO = 0x18;
const MESSAGE = 0x22;

export const encodeFrame = (frame: Frame): Buffer => {
  const writer = new ByteWriter(frame.messages.reduce((sum, m) => sum + m.length + 10, 64));
  writer.byte(CLUSTER);
  writer.bytes(Buffer.from(frame.clusterId));
  writer.byte(FROM);
  writer.varint(frame.from);
  writer.byte(TO);
  writer.varint(frame.to);
  for (const message of frame.messages) {
    writer.byte(MESSAGE);
    writer.bytes(message);
  }
  return writer.done();
};

export const decodeFrame = (bytes: Uint8Array): Frame => {
  const reader = new ByteReader(bytes);
  let clusterId = "";
  let from = 0;
  let to = 0;
  const messages: Uint8Array[] = [];
  while (!reader.atEnd) {
    const tag = reader.varint();
    if (tag === CLUSTER) clusterId = Buffer.from(reader.bytes()).toString();
    else if (tag === FROM) from = reader.varint();
    else if (tag === TO) to = reader.varint();
    else if (tag === MESSAGE) messages.push(reader.bytes());
    else if ((tag & 7) === 0) reader.varint();
    else if ((tag & 7) === 2) reader.bytes();
    else throw new TswarmError("internal", `a raft frame has a field of an unknown wire type (tag ${tag})`);
  }
  return { clusterId, from, to, messages };
};
