// Encrypts the records of the log. The records of one write are sealed together as one frame: the byte 7, followed by
// the ciphertext of all records, each with a length prefix. The segment number, the offset and `durable` are
// authenticated, so a frame is valid only where it was written.
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { type DataKeys, type KeyUse, Opener, Sealer } from "#control-plane/store/log/raft/keys.ts";
import type { Place } from "#control-plane/store/log/raft/wal-frame.ts";

const SEALED = 7;
const KIND = Buffer.from([SEALED]);
const PURPOSE = "write-ahead log";

const boundTo = (seq: number, { at, durable }: Place): Buffer => {
  const buffer = Buffer.alloc(16);
  buffer.writeUIntLE(seq, 0, 6);
  buffer.writeUInt32LE(at, 8);
  buffer.writeUInt32LE(durable, 12);
  return buffer;
};

export const isSealed = (payload: Uint8Array): boolean => payload[0] === SEALED;

/** Seals the records that one process writes to one segment. */
export const recordSealer = (keys: DataKeys, { id, salt }: KeyUse, seq: number) => {
  const sealer = new Sealer(keys.get(id)!, salt, PURPOSE);
  return (records: readonly Uint8Array[], place: Place): Buffer => {
    const writer = new ByteWriter(records.reduce((sum, record) => sum + record.length + 5, 0));
    for (const record of records) writer.bytes(record);
    return Buffer.concat([KIND, ...sealer.seal(writer.done(), boundTo(seq, place))]);
  };
};

/** Opens frames in the order in which they were sealed. Throws when a frame was modified or moved. */
export const recordOpener = (key: Uint8Array, salt: Uint8Array, seq: number) => {
  const opener = new Opener(key, salt, PURPOSE);
  return (payload: Uint8Array, place: Place): Uint8Array[] => {
    const reader = new ByteReader(opener.open(payload.subarray(KIND.length), boundTo(seq, place)));
    const records: Uint8Array[] = [];
    while (!reader.atEnd) records.push(reader.bytes());
    return records;
  };
};
