// The keys of a cluster in etcd (docs/design/etcd.md). No prefix contains "@", so one cluster's keys are never among another's.
import { type Compare, Compare_Target, type KeyRange, type Operation } from "#proto/gen/etcd.ts";

/** Sorts like the number. */
const padded = (value: number): string => String(value).padStart(16, "0");

/** Sorts after every character of a key. */
const END = "~";

const below = (key: string): KeyRange => ({ key, rangeEnd: key + END });

/** The names of records. A batch is named by its first entry. */
export const batchName = (index: number): string => `log/${padded(index)}`;
export const chunkName = (index: number, chunk = 0): string => `snapshot/${padded(index)}/${padded(chunk)}`;
export const AFTER_BATCHES: string = `log/${END}`;
export const AFTER_CHUNKS: string = `snapshot/${END}`;

export class Layout {
  readonly prefix: string;
  readonly all: KeyRange;
  /** The small keys that every manager watches: the tip, the leader, and who is alive. */
  readonly live: KeyRange;
  readonly tip: string;
  readonly leader: string;
  /** Exists if the cluster has moved to another log. */
  readonly moved: string;
  readonly manifest: string;

  constructor(prefix: string) {
    this.prefix = prefix;
    this.all = below(this.key(""));
    this.live = below(this.key("live/"));
    this.tip = this.key("live/tip");
    this.leader = this.key("live/leader");
    this.moved = this.key("live/moved");
    this.manifest = this.key("manifest");
  }

  key(name: string): string {
    return `${this.prefix}/@${name}`;
  }

  alive(raftId: number): string {
    return this.key(`live/member/${raftId}`);
  }

  /** The second or a later part of a large record. */
  part(name: string, number: number): string {
    return this.key(`part/${name}/${number}`);
  }

  /** Deletes the records from one name up to another, which is excluded. */
  removeRecords(from: string, to: string): Operation[] {
    return ["", "part/"].map((kind) => ({ remove: { key: this.key(kind + from), rangeEnd: this.key(kind + to) } }));
  }
}

export const isAbsent = (key: string): Compare => ({ key, target: Compare_Target.MOD_REVISION, modRevision: 0 });
export const hasValue = (key: string, value: Buffer): Compare => ({ key, target: Compare_Target.VALUE, value });
export const hasLease = (key: string, lease: string): Compare => ({ key, target: Compare_Target.LEASE, lease });
