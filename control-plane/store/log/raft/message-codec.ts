// Encodes the core's messages for the network, and entries for both the network and the log on disk. The number of a
// message kind is its index in KINDS, so new kinds must be added at the end.
import { TswarmError } from "#base/errors.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { copyEntryBytes } from "#control-plane/store/log/raft/entry-memory.ts";
import type { ConfState, Entry, Message, MessageBody } from "#control-plane/store/log/raft-algorithm/types.ts";

const KINDS: readonly Message["kind"][] = [
  "append",
  "append-response",
  "heartbeat",
  "heartbeat-response",
  "vote",
  "vote-response",
  "pre-vote",
  "pre-vote-response",
  "snapshot",
  "timeout-now",
  "read-index",
  "read-index-response",
  "transfer-leader",
];
const KIND_CODE = new Map(KINDS.map((kind, code) => [kind, code]));

export const writeEntry = (writer: ByteWriter, e: Entry): void => {
  writer.varint(e.term);
  writer.varint(e.index);
  writer.byte(e.type === "conf" ? 1 : 0);
  writer.bytes(e.data);
};

export const readEntry = (reader: ByteReader): Entry => {
  const term = reader.varint();
  const index = reader.varint();
  const type = reader.byte() === 1 ? "conf" : "normal";
  return { term, index, type, data: reader.bytes() };
};

export const writeConf = (writer: ByteWriter, conf: ConfState): void => {
  writer.numbers(conf.voters);
  writer.numbers(conf.learners);
  writer.numbers(conf.removed);
};

export const readConf = (reader: ByteReader): ConfState => ({
  voters: reader.numbers(),
  learners: reader.numbers(),
  removed: reader.numbers(),
});

/** Encodes one message into a new buffer. */
export const encodeMessage = (m: Message): Buffer => {
  const size = m.kind === "append" ? m.entries.reduce((sum, e) => sum + e.data.length + 24, 64) : 64;
  const writer = new ByteWriter(size);
  writer.byte(KIND_CODE.get(m.kind)!);
  writer.varint(m.from);
  writer.varint(m.to);
  writer.varint(m.term);
  writeBody(writer, m);
  return writer.done();
};

const writeBody = (writer: ByteWriter, m: Message): void => {
  switch (m.kind) {
    case "append":
      writer.varint(m.prevIndex);
      writer.varint(m.prevTerm);
      writer.varint(m.commit);
      writer.varint(m.entries.length);
      for (const entry of m.entries) writeEntry(writer, entry);
      return;
    case "append-response":
      writer.varint(m.index);
      writer.byte(m.reject ? 1 : 0);
      writer.varint(m.hintIndex);
      writer.varint(m.hintTerm);
      return;
    case "heartbeat":
      writer.varint(m.commit);
      writer.varint(m.round);
      return;
    case "heartbeat-response":
      writer.varint(m.round);
      return;
    case "vote":
    case "pre-vote":
      writer.varint(m.lastIndex);
      writer.varint(m.lastTerm);
      writer.byte(m.transfer ? 1 : 0);
      return;
    case "vote-response":
    case "pre-vote-response":
      writer.byte(m.reject ? 1 : 0);
      return;
    case "snapshot":
      writer.varint(m.snapshot.index);
      writer.varint(m.snapshot.term);
      writeConf(writer, m.snapshot.conf);
      return;
    case "timeout-now":
      return;
    case "read-index":
      writer.varint(m.context);
      return;
    case "read-index-response":
      writer.varint(m.context);
      writer.varint(m.index);
      return;
    case "transfer-leader":
      writer.varint(m.target);
  }
};

/**
 * Whether this version knows the kind of the encoded message. Unknown kinds come from newer versions and are dropped,
 * as if they were lost in the network. So extending a message means adding a new kind.
 */
export const isKnownKind = (bytes: Uint8Array): boolean => (bytes[0] ?? 0) < KINDS.length;

/** Decodes exactly one message; throws `internal` for anything else. */
export const decodeMessage = (bytes: Uint8Array): Message => {
  const kind = KINDS[bytes[0] ?? KINDS.length];
  const reader = new ByteReader(kind === "append" ? copyEntryBytes(bytes) : bytes);
  reader.byte();
  if (kind === undefined) throw new TswarmError("internal", "unknown kind of raft message");
  const envelope = { from: reader.varint(), to: reader.varint(), term: reader.varint() };
  const message = { ...envelope, ...readBody(reader, kind) };
  if (!reader.atEnd) throw new TswarmError("internal", `unexpected bytes after a raft message (${kind})`);
  return message;
};

const readBody = (reader: ByteReader, kind: Message["kind"]): MessageBody => {
  switch (kind) {
    case "append": {
      const head = { kind, prevIndex: reader.varint(), prevTerm: reader.varint(), commit: reader.varint() };
      const count = reader.varint();
      const entries: Entry[] = [];
      for (let i = 0; i < count; i++) entries.push(readEntry(reader));
      return { ...head, entries };
    }
    case "append-response":
      return {
        kind,
        index: reader.varint(),
        reject: reader.byte() === 1,
        hintIndex: reader.varint(),
        hintTerm: reader.varint(),
      };
    case "heartbeat":
      return { kind, commit: reader.varint(), round: reader.varint() };
    case "heartbeat-response":
      return { kind, round: reader.varint() };
    case "vote":
    case "pre-vote":
      return { kind, lastIndex: reader.varint(), lastTerm: reader.varint(), transfer: reader.byte() === 1 };
    case "vote-response":
    case "pre-vote-response":
      return { kind, reject: reader.byte() === 1 };
    case "snapshot":
      return { kind, snapshot: { index: reader.varint(), term: reader.varint(), conf: readConf(reader) } };
    case "timeout-now":
      return { kind };
    case "read-index":
      return { kind, context: reader.varint() };
    case "read-index-response":
      return { kind, context: reader.varint(), index: reader.varint() };
    case "transfer-leader":
      return { kind, target: reader.varint() };
  }
};
