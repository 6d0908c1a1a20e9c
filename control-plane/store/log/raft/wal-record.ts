// Encodes the records of the write-ahead log. The first byte is the kind.
import { newerVersionError, TswarmError } from "#base/errors.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { copyEntryBytes } from "#control-plane/store/log/raft/entry-memory.ts";
import type { KeyUse } from "#control-plane/store/log/raft/keys.ts";
import { readEntry, writeEntry } from "#control-plane/store/log/raft/message-codec.ts";
import type { Entry, HardState } from "#control-plane/store/log/raft-algorithm/types.ts";

/** The first record of each segment. */
export type WalHeader = {
  readonly raftId: number;
  readonly clusterId: string;
  readonly seq: number;
  /** Where the records of the previous segment end. Shows when that one was truncated. */
  readonly previousEnd: number;
  /** Encrypts the following records; null: written by an older version without encryption (format 1). */
  readonly key: KeyUse | null;
};

export type WalRecord =
  | { readonly kind: "header"; readonly header: WalHeader }
  | { readonly kind: "entry"; readonly entry: Entry }
  | { readonly kind: "hard-state"; readonly hardState: HardState }
  /** The snapshot file of that index is complete. `reset`: it was received and replaces all earlier entries. */
  | { readonly kind: "snapshot"; readonly index: number; readonly term: number; readonly reset: boolean }
  /** Node ids and addresses of the members, as encoded by `encodePeers`. */
  | { readonly kind: "peers"; readonly data: Uint8Array }
  /** The following records are encrypted with another key or salt, because a new process opened the log. */
  | { readonly kind: "key"; readonly key: KeyUse };

/** The format that is written. Format 1, without encryption, can still be read. */
const FORMAT = 2;

export const writeKeyUse = (writer: ByteWriter, { id, salt }: KeyUse): void => {
  writer.varint(id);
  writer.bytes(salt);
};

export const readKeyUse = (reader: ByteReader): KeyUse => ({ id: reader.varint(), salt: reader.bytes() });

export const encodeRecord = (record: WalRecord): Buffer => {
  const writer = new ByteWriter(record.kind === "entry" ? record.entry.data.length + 32 : 64);
  switch (record.kind) {
    case "header":
      writer.byte(1);
      writer.byte(record.header.key === null ? 1 : FORMAT);
      writer.varint(record.header.raftId);
      writer.bytes(Buffer.from(record.header.clusterId));
      writer.varint(record.header.seq);
      writer.varint(record.header.previousEnd);
      if (record.header.key !== null) writeKeyUse(writer, record.header.key);
      break;
    case "entry":
      writer.byte(2);
      writeEntry(writer, record.entry);
      break;
    case "hard-state":
      writer.byte(3);
      writer.varint(record.hardState.term);
      writer.varint(record.hardState.vote);
      writer.varint(record.hardState.commit);
      break;
    case "snapshot":
      writer.byte(4);
      writer.varint(record.index);
      writer.varint(record.term);
      writer.byte(record.reset ? 1 : 0);
      break;
    case "peers":
      writer.byte(5);
      writer.bytes(record.data);
      break;
    case "key":
      writer.byte(6);
      writeKeyUse(writer, record.key);
  }
  return writer.done();
};

export const decodeRecord = (payload: Uint8Array): WalRecord => {
  const reader = new ByteReader(copyEntryBytes(payload));
  const code = reader.byte();
  switch (code) {
    case 1: {
      const format = reader.byte();
      if (format > FORMAT) throw newerVersionError("the log", format, FORMAT);
      if (format === 0) throw new TswarmError("internal", "the log has the invalid format 0");
      const raftId = reader.varint();
      const clusterId = Buffer.from(reader.bytes()).toString();
      const place = { seq: reader.varint(), previousEnd: reader.varint() };
      return { kind: "header", header: { raftId, clusterId, ...place, key: format === 1 ? null : readKeyUse(reader) } };
    }
    case 2:
      return { kind: "entry", entry: readEntry(reader) };
    case 3:
      return {
        kind: "hard-state",
        hardState: { term: reader.varint(), vote: reader.varint(), commit: reader.varint() },
      };
    case 4:
      return { kind: "snapshot", index: reader.varint(), term: reader.varint(), reset: reader.byte() === 1 };
    case 5:
      return { kind: "peers", data: reader.bytes() };
    case 6:
      return { kind: "key", key: readKeyUse(reader) };
    default:
      throw new TswarmError("internal", `unknown kind of log record (${code})`);
  }
};
