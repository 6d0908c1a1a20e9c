// A transaction keeps its writes separate from the committed objects and merges them when reading. No table is copied,
// so its cost depends on the number of writes only.
import { type Change, Change_Kind } from "#proto/gen/store.ts";
import { type Lease, Lease as LeaseType, type Task } from "#proto/gen/types.ts";
import { AddressView } from "./address-view.ts";
import { addressSpace, type Claim, groupKey, type Keys, keysOf, slotKey } from "./keys.ts";
import { TableReader } from "./read.ts";
import { toStoreObject } from "./tables.ts";
import type { AddressRange, TableName, Tables, Tx } from "./types.ts";

const tableOfGroup = (key: string): TableName => {
  if (key.startsWith("services/")) return "service";
  if (key.startsWith("releases/")) return "release";
  if (key.startsWith("networks/")) return "network";
  if (key.startsWith("leases/")) return "lease";
  if (key.startsWith("backups/")) return "backup";
  if (key.startsWith("copies/")) return "copy";
  if (key.startsWith("volumes/")) return "volume";
  if (key.startsWith("files/")) return "file";
  return key.startsWith("nodes/") ? "node" : "task";
};

/**
 * The order of changes. The quarantine of an address ends before the address is allocated again, and begins after it
 * was released. This must hold even when a long list of changes is split into several commands.
 */
const rank = ({ table, kind }: Change): number => {
  if (table !== "lease") return 1;
  return kind === Change_Kind.DELETE ? 0 : 2;
};

/** Most writes change no claim of an object. */
const areEqual = (a: readonly Claim[], b: readonly Claim[]): boolean =>
  a.length === b.length &&
  a.every(({ space, key, holder }, i) => {
    const other = b[i]!;
    return key === other.key && space === other.space && holder === other.holder;
  });

type Write = { readonly object: Tables[TableName] | undefined; readonly ifVersion: number; readonly keys: Keys };

export class Transaction extends TableReader implements Tx {
  #revision = 0;
  readonly #writes = new Map<TableName, Map<string, Write>>();
  /**
   * space → key → holders, for every key that this transaction touched. The last holder counts for reads. A command
   * that leaves a key with two holders is refused when it is applied.
   */
  readonly #claims = new Map<string, Map<string, string[]>>();
  /** group → id → object, only for objects written by this transaction. Has all groups that lost or got an object. */
  readonly #groups = new Map<string, Map<string, Tables[TableName]>>();

  override get<T extends TableName>(table: T, id: string): Tables[T] | undefined {
    const write = this.#writes.get(table)?.get(id);
    return write === undefined ? super.get(table, id) : (write.object as Tables[T] | undefined);
  }

  override *all<T extends TableName>(table: T): IterableIterator<Tables[T]> {
    const writes = this.#writes.get(table);
    for (const object of super.all(table)) if (!writes?.has(object.id)) yield object;
    for (const write of [...(writes?.values() ?? [])]) if (write.object !== undefined) yield write.object as Tables[T];
  }

  override count(table: TableName): number {
    let count = super.count(table);
    for (const [id, write] of this.#writes.get(table) ?? []) {
      if (super.get(table, id) !== undefined) count--;
      if (write.object !== undefined) count++;
    }
    return count;
  }

  override heldAddresses(networkId: string): AddressView {
    const space = addressSpace(networkId);
    return new AddressView(this.tables.claims.get(space), this.#claims.get(space));
  }

  override countHeld(networkId: string, range: AddressRange): number {
    const space = addressSpace(networkId);
    let count = super.countHeld(networkId, range);
    for (const [address, holders] of this.#claims.get(space) ?? [])
      if (range.isInside(address))
        count += Number(holders.length > 0) - Number(super.holder(space, address) !== undefined);
    return count;
  }

  put<T extends TableName>(table: T, object: Tables[T]): void {
    this.#write(table, object.id, object, object.meta?.version);
  }

  delete(table: TableName, id: string): void {
    const before = this.get(table, id);
    if (before !== undefined) this.#write(table, id, undefined, before.meta?.version);
  }

  get revision(): number {
    return this.#revision;
  }

  get writes(): number {
    let count = 0;
    for (const writes of this.#writes.values()) count += writes.size;
    return count;
  }

  isWritten(table: TableName, id: string): boolean {
    return this.#writes.get(table)?.has(id) === true;
  }

  *written<T extends TableName>(
    table: T,
  ): Iterable<{ readonly before: Tables[T] | undefined; readonly after: Tables[T] | undefined }> {
    for (const [id, { object }] of this.#writes.get(table) ?? [])
      yield { before: super.get(table, id), after: object as Tables[T] | undefined };
  }

  writtenTasksOf(serviceId: string): readonly Task[] {
    return [...(this.#groups.get(groupKey.serviceTasks(serviceId))?.values() ?? [])] as Task[];
  }

  changes(): Change[] {
    const changes: Change[] = [];
    for (const [table, writes] of this.#writes)
      for (const [id, { object, ifVersion }] of writes) {
        if (object !== undefined)
          changes.push({ kind: Change_Kind.PUT, table, id, ifVersion, object: toStoreObject(table, object) });
        // An object that was created and deleted within this transaction (version 0) needs no change.
        else if (ifVersion !== 0) changes.push({ kind: Change_Kind.DELETE, table, id, ifVersion, object: undefined });
      }
    return changes.sort((a, b) => rank(a) - rank(b));
  }

  /** @param version the one that was read. Only that of the first write of an object counts */
  #write<T extends TableName>(table: T, id: string, after: Tables[T] | undefined, version = 0): void {
    this.#revision++;
    const writes = this.#writes.get(table) ?? new Map<string, Write>();
    this.#writes.set(table, writes);
    const written = writes.get(id);
    const old = written?.keys ?? keysOf(table, super.get(table, id));
    const keys = keysOf(table, after);
    const keepsClaims = areEqual(old.claims, keys.claims);
    if (!keepsClaims) this.#replaceClaims(old.claims, keys.claims);
    for (const group of old.groups) if (!keys.groups.includes(group)) this.#writtenIn(group).delete(id);
    for (const group of keys.groups) this.#writtenIn(group).set(id, after!);
    writes.set(id, { object: after, ifVersion: written?.ifVersion ?? version, keys });
    if (!keepsClaims && table !== "lease") this.#quarantine(old.claims);
  }

  #replaceClaims(old: readonly Claim[], next: readonly Claim[]): void {
    for (const claim of old) {
      const holders = this.#holders(claim);
      const at = holders.indexOf(claim.holder);
      if (at >= 0) holders.splice(at, 1);
    }
    for (const claim of next) this.#holders(claim).push(claim.holder);
  }

  /**
   * Quarantines addresses that a task, service, network or node has released, so that late packets don't reach a new
   * holder. This happens here so that no writer can forget it. `apply` sets the end of the quarantine from the
   * command's time.
   */
  #quarantine(released: readonly Claim[]): void {
    for (const { space, key, holder } of released) {
      const networkId = space.startsWith("address/") ? space.slice("address/".length) : "";
      if (networkId === "" || this.holder(space, key) !== undefined) continue;
      if (this.get("network", networkId) === undefined) continue;
      const id = `${networkId}/${key}`;
      const slot = this.#slotOf(holder);
      const lease: Lease = LeaseType.fromPartial({ id, networkId, address: key, formerHolder: holder, slot });
      this.put("lease", lease);
    }
  }

  /** The slot of a holder that is a service's task, even if this transaction has deleted it. */
  #slotOf(holder: string): string | undefined {
    if (!holder.startsWith("task/")) return undefined;
    const id = holder.slice("task/".length);
    const task = this.get("task", id) ?? super.get("task", id);
    return task?.serviceId ? slotKey(task) : undefined;
  }

  #writtenIn(group: string): Map<string, Tables[TableName]> {
    const known = this.#groups.get(group);
    if (known !== undefined) return known;
    const members = new Map<string, Tables[TableName]>();
    this.#groups.set(group, members);
    return members;
  }

  #holders({ space, key }: Claim): string[] {
    const claims = this.#claims.get(space) ?? new Map<string, string[]>();
    this.#claims.set(space, claims);
    const base = super.holder(space, key);
    const holders = claims.get(key) ?? (base === undefined ? [] : [base]);
    claims.set(key, holders);
    return holders;
  }

  protected override holder(space: string, key: string): string | undefined {
    const holders = this.#claims.get(space)?.get(key);
    return holders === undefined ? super.holder(space, key) : holders.at(-1);
  }

  protected override groupKeys(): Iterable<string> {
    return new Set([...super.groupKeys(), ...this.#groups.keys()]);
  }

  protected override hasMembers(key: string): boolean {
    if (this.#groups.get(key)?.size) return true;
    const committed = this.tables.groups.get(key)?.keys();
    return committed?.some((id) => !this.isWritten(tableOfGroup(key), id)) ?? false;
  }

  protected override group<O extends Tables[TableName]>(key: string): O[] {
    const here = this.#groups.get(key);
    const base = super.group<O>(key);
    if (here === undefined) return base;
    const writes = this.#writes.get(tableOfGroup(key))!;
    return [...base.filter((o) => !writes.has(o.id)), ...(here.values() as Iterable<O>)];
  }
}
