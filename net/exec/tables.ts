// Writes our tables. Chains and rules go through libnftables. Backends, senders and changes of virtual IPs are nfnetlink
// transactions that we encode ourselves, once for all namespaces with the same change.
//
// After a table has been written or listed, it need not be listed again until somebody changes the rulesets of its
// namespace. Every transaction increments their generation, so an unchanged generation proves that nothing has changed.

import { statSync } from "node:fs";
import { errnoOf } from "#base/linux/errno.ts";
import { encodeChanges, type NftChange } from "#net/codec/nft-transaction.ts";
import { indexKey, translation } from "#net/codec/nft-translation.ts";
import { addElements, backendElement, replaceElements, senderKeys, TABLE } from "#net/exec/elements.ts";
import type { Kernel, SeenTable } from "#net/exec/kernel.ts";
import { tableFamiliesOf } from "#net/exec/listing.ts";
import { nodeChanges } from "#net/exec/node-elements.ts";
import { DELETE_UDP_TABLE, udpTableCommands } from "#net/exec/udp-timeouts.ts";
import { addVip, removeVip } from "#net/exec/vip-changes.ts";
import type { IndexedBackends } from "#net/model/host-state.ts";
import { type BackendSetChange, isBucketMap, modulusOf } from "#net/plan/nat/backend-sets.ts";
import { deleteTable, renderInterimElements } from "#net/plan/nat/ruleset.ts";
import { SENDER_SETS } from "#net/plan/nat/senders.ts";
import { NUMBERS } from "#net/plan/nat/stale-flows.ts";
import type { Op } from "#net/plan/op.ts";

const written = new WeakMap<readonly BackendSetChange[], Uint8Array>();

const encoded = (changes: readonly BackendSetChange[]): Uint8Array => {
  let bytes = written.get(changes);
  if (bytes === undefined) {
    bytes = encodeChanges(TABLE, changes.flatMap(nftChanges));
    written.set(changes, bytes);
  }
  return bytes;
};

/** Identifies the namespace at `path` (null: the thread's own), even if another one is mounted there later. */
export const namespaceInode = (path: string | null): number => statSync(path ?? "/proc/thread-self/ns/net").ino;

/** The nft commands that delete our tables. May be followed by a new ruleset in the same transaction. */
const deleteTables = (ns: string): string =>
  tableFamiliesOf(ns)
    .map((family) => deleteTable(`${family} ${TABLE}`))
    .join("");

/** Replaces our tables in a namespace by a whole ruleset. */
export const writeTables = (op: Op<"nft-set">, kernel: Kernel): void => {
  const { ns, digest, ruleset, backends, senders, nodes, replaces } = op;
  // libnftables can't add our messages to its transaction, so the elements follow in a second one.
  const text = replaces ? deleteTables(ns) + ruleset + renderInterimElements(backends, senders, nodes) : ruleset;
  const elements = replaces ? replaceElements(op) : addElements(op);
  run(kernel, ns, text + udpTableCommands(op, kernel), {
    nftDigest: digest,
    nftBackends: backends,
    nftSenders: senders,
    nftNodes: nodes,
    nftListing: "",
  });
  if (elements.length > 0) change(kernel, ns, "backends and senders", elements, {});
};

/** What is known of a namespace without tables of ours. */
export const NO_TABLE: SeenTable = {
  nftDigest: "",
  nftBackends: new Map(),
  nftSenders: new Set(),
  nftNodes: new Set(),
  nftListing: "",
};

/** Deletes our tables in a namespace. */
export const removeTables = ({ ns }: Op<"nft-del">, kernel: Kernel): void =>
  run(kernel, ns, deleteTables(ns) + DELETE_UDP_TABLE, NO_TABLE);

/** Runs a transaction in nft's syntax. `seen`: what our tables contain after it. */
const run = (kernel: Kernel, ns: string, text: string, seen: SeenTable): void => {
  const socket = kernel.nftSocket(ns);
  kernel.tables.delete(ns);
  const before = socket.generation();
  kernel.nft(ns).run(text);
  const generation = socket.generation();
  // Another generation means that somebody else has changed the rulesets meanwhile. The content is not known for
  // certain then.
  if (generation !== before + 1) return;
  kernel.tables.set(ns, { inode: namespaceInode(kernel.path(ns)), generation, seen });
};

/** Changes only virtual IPs and backends in our table. */
export const changeBackends = ({ ns, changes, after }: Op<"nft-backends">, kernel: Kernel): void =>
  change(kernel, ns, "backends", encoded(changes), { nftBackends: after });

/** Changes only the addresses that containers may send from. */
export const changeSenders = ({ ns, added, removed, after }: Op<"nft-senders">, kernel: Kernel): void => {
  const changes = SENDER_SETS.flatMap(({ name, family }): NftChange[] => [
    { op: "del-elements", map: name, keys: senderKeys(removed, family) },
    { op: "add-elements", map: name, elements: senderKeys(added, family).map((key) => ({ key })) },
  ]);
  change(kernel, ns, "senders", encodeChanges(TABLE, changes, "bridge"), { nftSenders: after });
};

/** Changes only the elements of node sets. */
export const changeNodes = ({ ns, added, removed, after }: Op<"nft-nodes">, kernel: Kernel): void => {
  const changes = [nodeChanges(TABLE, "del-elements", removed), nodeChanges(TABLE, "add-elements", added)];
  change(kernel, ns, "nodes", Buffer.concat(changes), { nftNodes: after });
};

/**
 * Sends a transaction and updates what is known of the table. The kernel accepts the transaction only if the rulesets
 * still have the known generation. If somebody else has changed them (on the host, for example, a firewall), the same
 * change is sent without that condition, and the table is listed again next time.
 */
const change = (kernel: Kernel, ns: string, what: string, bytes: Uint8Array, after: Partial<SeenTable>): void => {
  const socket = kernel.nftSocket(ns);
  const subject = `${what} in ${ns === "" ? "the host" : ns}`;
  const known = kernel.tables.get(ns);
  kernel.tables.delete(ns);
  if (known !== undefined) {
    try {
      socket.run(bytes, subject, known.generation);
      kernel.tables.set(ns, { ...known, generation: known.generation + 1, seen: { ...known.seen, ...after } });
      return;
    } catch (error) {
      if (errnoOf(error) !== "ERESTART") throw error;
    }
  }
  socket.run(bytes, subject);
};

const nftChanges = ({ set, from, to, vip }: BackendSetChange): NftChange[] => {
  if (vip === "removed") return removeVip(set);
  const changed = Array.from({ length: Math.max(from.length, to.length) }, (_, i) => i).filter(
    (i) => from[i] !== to[i],
  );
  const leaving = changed.filter((i) => i < from.length);
  const coming = changed.filter((i) => i < to.length);
  const changes: NftChange[] = [
    ...(vip === "added" ? addVip(set) : []),
    { op: "del-elements", map: set.name, keys: leaving.map(indexKey) },
    {
      op: "add-elements",
      map: set.name,
      elements: coming.map((i) => backendElement(i, to[i]!)),
    },
  ];
  if (vip === "added" || (!isBucketMap(set.name) && modulusOf(from) !== modulusOf(to)))
    changes.push({ op: "set-rule", chain: set.name, rule: translationOf(set, to) });
  return changes;
};

const translationOf = ({ name, family, port }: BackendSetChange["set"], to: IndexedBackends) =>
  translation({
    family: family === 4 ? "inet" : "inet6",
    map: name,
    modulus: modulusOf(to),
    ...(port && { port: { protocol: NUMBERS[port.protocol], target: port.target } }),
  });
