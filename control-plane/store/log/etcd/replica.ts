// What one process has read from etcd and applied to its state machine. Only one call may be in progress.
import { fieldError, TswarmError } from "#base/errors.ts";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { type KeyValue, KVDefinition } from "#proto/gen/etcd.ts";
import type { EtcdClient } from "./client.ts";
import { ignoring, inconsistent } from "./errors.ts";
import { AFTER_BATCHES, batchName } from "./layout.ts";
import { type Manifest, openManifest } from "./manifest.ts";
import { type RecordSource, readRecord } from "./records.ts";
import { readChunks } from "./snapshot.ts";
import { decodeTip, type Tip } from "./tip.ts";

/** Even with the largest records, a page fits into a gRPC message. */
const MOST_PER_PAGE = 64;

export type Batch = { readonly term: number; readonly entries: readonly Uint8Array[] };

export const encodeBatch = ({ term, entries }: Batch): Buffer => {
  const writer = new ByteWriter();
  writer.varint(term);
  for (const data of entries) writer.bytes(data);
  return writer.done();
};

const decodeBatch = (bytes: Buffer): Batch => {
  const reader = new ByteReader(bytes);
  const term = reader.varint();
  const entries: Uint8Array[] = [];
  while (!reader.atEnd) entries.push(reader.bytes());
  return { term, entries };
};

/** The cluster at one revision of etcd. */
export type View = {
  readonly tip: Tip;
  readonly manifest: Manifest;
  /** The term is the revision at which the key was written. */
  readonly leader: { readonly raftId: number; readonly lease: string; readonly term: number } | undefined;
  /** The leases of the managers that are alive, by raft id. */
  readonly leases: ReadonlyMap<number, string>;
};

/** Without `clusterId`, any cluster that the secret opens. */
export type Reader = { readonly secret: string; readonly clusterId?: string };

const noData = ({ layout }: EtcdClient): TswarmError =>
  new TswarmError("not_found", `etcd has no data of this cluster under ${layout.prefix}`);

/** Rejects with `not_found` if etcd lacks the cluster, and with `forbidden` if the secret does not open it. */
export const readManifest = async (client: EtcdClient, reader: Reader, revision?: number): Promise<Manifest> => {
  const value = await client.get(client.layout.manifest, revision);
  const found = value && openManifest(value, reader.secret);
  if (found === undefined || found.clusterId !== (reader.clusterId ?? found.clusterId)) throw noData(client);
  if (found.manifest === undefined) throw new TswarmError("forbidden", "this manager was removed from the cluster");
  return found.manifest;
};

export class Replica {
  /** Undefined before the first `sync`. The leader replaces it after its writes. */
  view: View | undefined;
  applied = 0;
  /** The size of the entries since the newest snapshot, roughly. */
  logBytes = 0;
  readonly #client: EtcdClient;
  readonly #reader: Reader;
  readonly #machine: StateMachine;
  /** Of the last applied entry. Undefined until the snapshot is loaded. */
  #link: string | undefined;
  /** Grows while pages arrive in time. */
  #pageSize = 1;

  constructor(client: EtcdClient, reader: Reader, machine: StateMachine) {
    this.#client = client;
    this.#reader = reader;
    this.#machine = machine;
  }

  /** Applies everything that was written before the call. Begins again if etcd compacts the revision that it is reading. */
  async sync(): Promise<View> {
    for (;;) {
      const view = await this.#read().catch(ignoring("compacted"));
      if (view === undefined) continue;
      this.replaceView(view);
      return view;
    }
  }

  replaceView(view: View): void {
    if (this.view && this.view.manifest.snapshot.index !== view.manifest.snapshot.index) this.logBytes = 0;
    this.view = view;
  }

  apply({ term, entries }: Batch, link: string): void {
    this.#machine.apply(entries.map((data, i) => ({ kind: "entry", index: this.applied + 1 + i, term, data })));
    this.applied += entries.length;
    this.#link = link;
    for (const data of entries) this.logBytes += data.length;
  }

  async #read(): Promise<View> {
    const client = this.#client;
    const { layout } = client;
    const { header, kvs } = await client.range(layout.live);
    const { revision } = header!;
    const live = new Map(kvs.map((pair) => [pair.key, pair]));
    if (!live.has(layout.tip)) throw noData(client);
    if (live.has(layout.moved))
      throw fieldError(
        "conflict",
        "datastore-prefix",
        `the data under ${layout.prefix} is outdated, because the cluster has moved elsewhere`,
        `Use its present prefix or a backup. To use this data nevertheless, run \`etcdctl del ${layout.moved}\``,
      );
    const tip = decodeTip(live.get(layout.tip)!.value);
    const isKnown = this.view !== undefined && tip.manifestId === this.view.tip.manifestId;
    const manifest = isKnown ? this.view!.manifest : await readManifest(client, this.#reader, revision);
    await this.#catchUp({ client, manifest, revision }, tip);

    const leases = new Map<number, string>();
    for (const { raftId } of manifest.members) {
      const alive = live.get(layout.alive(raftId));
      if (alive) leases.set(raftId, alive.lease);
    }
    const held = live.get(layout.leader);
    const leader = held && { raftId: Number(held.value), lease: held.lease, term: held.modRevision };
    return { tip, manifest, leader, leases };
  }

  async #catchUp(source: RecordSource, tip: Tip): Promise<void> {
    const { snapshot, firstIndex } = source.manifest;
    if (this.#link === undefined || this.applied + 1 < firstIndex) {
      if (snapshot.index > 0)
        await this.#machine.restore({ kind: "snapshot", index: snapshot.index, chunks: readChunks(source) });
      this.applied = snapshot.index;
      this.#link = snapshot.link;
    }
    let page: KeyValue[] = [];
    while (this.applied < tip.index) {
      const name = batchName(this.applied + 1);
      if (page.length === 0) page = await this.#readPage(name, source.revision);
      const { plain, link } = await readRecord(source, { name, link: this.#link }, page.shift()?.value);
      this.apply(decodeBatch(plain), link);
    }
    if (this.#link !== tip.link) throw inconsistent(`etcd lacks entry ${this.applied}, which this manager has applied`);
  }

  #readPage(name: string, revision: number): Promise<KeyValue[]> {
    const { layout } = this.#client;
    return this.#client.retry(async (connection) => {
      const request = { key: layout.key(name), rangeEnd: layout.key(AFTER_BATCHES), revision, limit: this.#pageSize };
      this.#pageSize = 1;
      const { kvs } = await connection.call(KVDefinition, "range", request);
      this.#pageSize = Math.min(2 * request.limit, MOST_PER_PAGE);
      return kvs;
    });
  }
}
