// The unencrypted form of a snapshot. It is sent to other members over mutual TLS, and older versions wrote it to
// files.
//
// Format: "TSWSNAP1", then pieces of u32 length, u32 crc, data.
//   first piece   header (cluster, meta, peers)
//   then          the chunks of the state
//   last piece    empty; its crc field is the crc of all chunks together
import { crc32 } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import type { PieceReader } from "#base/piece-reader.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { readConf, writeConf } from "#control-plane/store/log/raft/message-codec.ts";
import type { SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

export type SnapshotHeader = {
  readonly clusterId: string;
  readonly meta: SnapshotMeta;
  /** Node ids and addresses of the members, as encoded by `encodePeers`. */
  readonly peers: Uint8Array;
};

/** `chunks` may throw at any point. The state is valid only after the last chunk was read without an error. */
export type OpenSnapshot = { readonly header: SnapshotHeader; readonly chunks: AsyncGenerator<Buffer, void> };

export const STREAM_MAGIC = Buffer.from("TSWSNAP1");
export const MAX_PIECE = 64 << 20;

export const damaged = (name: string, why: string) =>
  new TswarmError("internal", `snapshot ${name} is damaged: ${why}`);

export const encodeHeader = ({ clusterId, meta, peers }: SnapshotHeader): Buffer => {
  const writer = new ByteWriter();
  writer.bytes(Buffer.from(clusterId));
  writer.varint(meta.index);
  writer.varint(meta.term);
  writeConf(writer, meta.conf);
  writer.bytes(peers);
  return writer.done();
};

export const decodeHeader = (bytes: Uint8Array): SnapshotHeader => {
  const reader = new ByteReader(bytes);
  const clusterId = Buffer.from(reader.bytes()).toString();
  const meta = { index: reader.varint(), term: reader.varint(), conf: readConf(reader) };
  return { clusterId, meta, peers: reader.bytes() };
};

export const lengthAndCrc = (length: number, crc: number): Buffer => {
  const buffer = Buffer.alloc(8);
  buffer.writeUInt32LE(length, 0);
  buffer.writeUInt32LE(crc, 4);
  return buffer;
};

/** Reads a piece and verifies its checksum, but not that it belongs here. An empty piece has no checksum of its own. */
export const readChecked = async (
  name: string,
  reader: PieceReader,
): Promise<{ readonly data: Buffer; readonly crc: number }> => {
  const head = await reader.read(8);
  if (head === undefined) throw damaged(name, "it ends too early");
  const length = head.readUInt32LE(0);
  const crc = head.readUInt32LE(4);
  if (length === 0) return { data: Buffer.alloc(0), crc };
  const data = length <= MAX_PIECE ? await reader.read(length) : undefined;
  if (data === undefined || crc32(data) !== crc) throw damaged(name, "wrong checksum");
  return { data, crc };
};

export async function* encodeStream({ header, chunks }: OpenSnapshot): AsyncGenerator<Buffer, void> {
  const bytes = encodeHeader(header);
  yield Buffer.concat([STREAM_MAGIC, lengthAndCrc(bytes.length, crc32(bytes)), bytes]);
  let total = 0;
  for await (const chunk of chunks) {
    total = crc32(chunk, total);
    yield lengthAndCrc(chunk.length, crc32(chunk));
    yield chunk;
  }
  yield lengthAndCrc(0, total);
}

/** Decodes what follows the magic. Throws `internal` on damage, possibly only at the end of the chunks. */
export const decodeStream = async (name: string, reader: PieceReader): Promise<OpenSnapshot> => {
  const { data } = await readChecked(name, reader);
  if (data.length === 0) throw damaged(name, "it has no header");
  const chunks = async function* () {
    for (let total = 0; ;) {
      const { data: chunk, crc } = await readChecked(name, reader);
      if (chunk.length === 0) {
        if (crc !== total || (await reader.read(1)) !== undefined)
          throw damaged(name, "its end has a wrong checksum or is followed by more data");
        return;
      }
      total = crc32(chunk, total);
      yield chunk;
    }
  };
  return { header: decodeHeader(data), chunks: chunks() };
};
