// Writes and reads the chunks of a snapshot. It counts from when the manifest names it.
import type { Operation } from "#proto/gen/etcd.ts";
import { AFTER_CHUNKS, batchName, chunkName, type Layout } from "./layout.ts";
import type { Manifest, SnapshotInfo } from "./manifest.ts";
import { type RecordSource, readRecord, sealRecord } from "./records.ts";

export type Captured = Pick<SnapshotInfo, "index" | "link" | "at"> & { readonly chunks: Iterable<Uint8Array> };

/** Also deletes what interrupted attempts have left after the manifest's snapshot. */
export const writeChunks = async (
  layout: Layout,
  manifest: Manifest,
  { chunks, ...position }: Captured,
  write: (operations: Operation[]) => Promise<void>,
): Promise<SnapshotInfo> => {
  await write(layout.removeRecords(chunkName(manifest.snapshot.index + 1), AFTER_CHUNKS));
  const info = { ...position, chunks: 0, bytes: 0, keyId: manifest.keys.at(-1)!.id };
  let { link } = position;
  for (const chunk of chunks) {
    const record = sealRecord(layout, manifest, { name: chunkName(info.index, info.chunks++), link }, chunk);
    for (const put of record.puts) await write([put]);
    link = record.link;
    info.bytes += chunk.length;
  }
  return info;
};

export async function* readChunks(source: RecordSource): AsyncGenerator<Uint8Array> {
  const { client, manifest, revision } = source;
  let { link } = manifest.snapshot;
  for (let chunk = 0; chunk < manifest.snapshot.chunks; chunk++) {
    const name = chunkName(manifest.snapshot.index, chunk);
    const record = await readRecord(source, { name, link }, await client.get(client.layout.key(name), revision));
    link = record.link;
    yield record.plain;
  }
}

/** Deletes the entries and snapshots that the manifest no longer needs. */
export const removeObsolete = (layout: Layout, { firstIndex, snapshot }: Manifest): Operation[] => [
  ...layout.removeRecords(batchName(0), batchName(firstIndex)),
  ...layout.removeRecords(chunkName(0), chunkName(snapshot.index)),
];
